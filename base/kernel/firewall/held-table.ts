/**
 * Keeps weir's host firewall in force when an administrator or another program runs `nft flush ruleset`. `HeldTable` is
 * a table of nf_tables that no other program can change or delete.
 *
 * Since Linux 5.12, the flag `owner` protects a table like this, but the kernel deletes the table when the netlink
 * socket that created it is closed. The flag `persist` does not help: it leaves an ordinary table behind. So a child
 * process `sleep`, the holder, inherits the socket and keeps it open after this process ends.
 *
 * The table's name ends with the holder's process ID. For example, an agent starts the holder 812 and writes the table
 * "weir-firewall-812 ". The next agent cannot change that table. It first writes its own with a new holder, and then
 * kills process 812, which removes the old one without a gap.
 */
import { type ChildProcess, spawn } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { ERRNO, KernelError } from '../failure.ts';
import { hostProc } from '../host/host-view.ts';
import { NetlinkSocket } from '../netlink/socket.ts';
import { closeSoon } from './late-closing.ts';
import { commit, removeNftTable } from './nftables-write.ts';
import type { TableName } from './nftables-write.ts';
import { listIn, NETFILTER } from './nftables.ts';
import type { NftSet } from './sets.ts';
import { NftTable } from './table.ts';
import type { TableContent } from './table-content.ts';

const HOLDER = ['sleep', '2147483647'] as const;
const EXIT_TIMEOUT_MS = 5000;

interface Held {
  name: TableName;
  socket: NetlinkSocket;
  table: NftTable;
  holder: ChildProcess;
}

/** Returns whether a table with this name is one that `HeldTable` has written for the prefix, and not a saved copy. */
export function isHeldName(prefix: TableName, table: string): boolean {
  return table.startsWith(`${prefix.table}-`) && table.endsWith(' ');
}

/** Writes the protected table, and removes those of earlier processes. Methods throw KernelError. */
export class HeldTable {
  /** Becomes false if the kernel refuses the flag. Then there is no table. */
  isSupported = true;
  readonly #prefix: TableName;
  #held: Held | undefined;

  /** The table's name is `prefix`, followed by the process ID of its holder. */
  constructor(prefix: TableName) {
    this.#prefix = prefix;
  }

  /** The name of the table, if this object has written one. */
  get name(): TableName | undefined {
    return this.#held?.name;
  }

  /** The table, if this object has written one. Use it only for its dynamic sets. */
  get table(): Pick<NftTable, 'takeNewDynamicSet' | 'remember'> | undefined {
    return this.#held?.table;
  }

  /** Whether the table would end with this process. The next write starts another holder. */
  get lacksHolder(): boolean {
    const { pid, exitCode, signalCode } = this.#held?.holder ?? {};
    return this.#held !== undefined && (pid === undefined || (exitCode ?? signalCode) !== null);
  }

  /**
   * Writes the table, or removes it if `content` is undefined. Then removes the tables of other processes, which it
   * finds in `chains`, the chains of all tables.
   */
  write(content: TableContent | undefined, chains: readonly TableName[]): void {
    const former = this.#held;
    // If `sleep` could not be started at all, a new table would have no holder either.
    const hasHolderEnded = this.lacksHolder && former?.holder.pid !== undefined;
    if (content === undefined || !this.isSupported) this.#held = undefined;
    else if (former === undefined || hasHolderEnded) this.#held = this.#create(content);
    else former.table.update(content);
    if (former !== undefined && former !== this.#held) release(former);
    this.#removeOthers(chains);
  }

  /** See `NftTable.writePart`. Returns false without a table. */
  writePart(set: NftSet): boolean {
    return this.#held?.table.writePart(set) ?? false;
  }

  /**
   * Removes all tables with this prefix except the current one: those of earlier agents, and copies from saved rule
   * sets.
   */
  #removeOthers(chains: readonly TableName[]): void {
    const { family, table: prefix } = this.#prefix;
    const names = chains.flatMap((chain) => (chain.family === family ? chain.table : []));
    for (const table of new Set(names))
      if (table.startsWith(`${prefix}-`) && table !== this.#held?.name.table) removeOther({ family, table });
  }

  /** Closes this process's socket. The holder keeps the table in force. */
  close(): void {
    this.#held?.socket.close();
    this.#held = undefined;
  }

  #create(content: TableContent): Held | undefined {
    const socket = new NetlinkSocket(NETFILTER.protocol);
    const holder = startHolder(socket);
    // The name ends with a space on purpose. A saved rule set that names a table with an owner would fail to load as a
    // whole. `nft list ruleset` does not quote the space, so the saved copy has another name. That copy disappears when the
    // nft process that loads it exits.
    const name = { ...this.#prefix, table: `${this.#prefix.table}-${holder.pid ?? `of-${process.pid}`} ` };
    const table = new NftTable(name, socket);
    try {
      this.isSupported = table.claim();
      if (this.isSupported) table.update(content);
    } catch (error) {
      stop({ socket, holder });
      throw error;
    }
    if (this.isSupported) return { name, socket, table, holder };
    stop({ socket, holder });
    return undefined;
  }
}

function startHolder({ fd }: NetlinkSocket): ChildProcess {
  const [program, seconds] = HOLDER;
  const holder = spawn(program, [seconds], {
    stdio: ['ignore', 'ignore', 'ignore', fd],
    detached: true,
    cwd: '/',
  });
  holder.on('error', () => undefined); // it has no pid then
  holder.unref();
  return holder;
}

function stop({ socket, holder }: Pick<Held, 'socket' | 'holder'>): void {
  if (holder.pid !== undefined) holder.kill('SIGKILL');
  closeSoon(socket);
}

/** Deletes the table and stops its holder. The deletion is explicit, because the holder takes a moment to end. */
function release(held: Held): void {
  held.table.expectDeletion();
  try {
    commit(held.socket, held.name, [['deleteTable', 0]]);
  } finally {
    stop(held);
  }
}

/** Removes the table of an earlier process, or a copy that a rule set has left. */
function removeOther(name: TableName): void {
  const exists = (): boolean => listIn(name, 'rules').length > 0;
  const pid = Number(/-(\d+) $/.exec(name.table)?.[1]);
  if (exists() && killHolder(pid)) {
    const deadline = performance.now() + EXIT_TIMEOUT_MS;
    const pause = new Int32Array(new SharedArrayBuffer(4));
    while (exists() && performance.now() < deadline) Atomics.wait(pause, 0, 0, 2);
  }
  try {
    if (exists()) removeNftTable(name);
  } catch (error) {
    // A copy from a saved rule set needs no deletion: if it has an owner, it ends with that process.
    if (!exists() || !name.table.endsWith(' ')) return;
    const hint = 'end the process that `nft list ruleset` names beside it';
    throw error instanceof KernelError && error.errno === 'EPERM'
      ? new KernelError(`delete table ${name.family} ${name.table.trim()}`, ERRNO.EPERM, hint)
      : error;
  }
}

/** Returns false if there is no such holder. */
function killHolder(pid: number): boolean {
  try {
    const commandLine = readFileSync(`${hostProc()}/${pid}/cmdline`, 'utf8');
    return commandLine === `${HOLDER.join('\0')}\0` && process.kill(pid, 'SIGKILL');
  } catch {
    return false; // it has ended
  }
}
