/**
 * A table of nf_tables that no other program can change or delete, not even with `flush ruleset`. Since Linux 5.12, a
 * table with the flag `owner` is such a one for as long as its netlink socket is open. The flag `persist` does not extend
 * that: it leaves an ordinary table behind. So a process `sleep`, the holder, keeps the socket open after this one ends.
 */
import { type ChildProcess, spawn } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { ERRNO, KernelError } from '../failure.ts';
import { hostProc } from '../host/host-view.ts';
import { NetlinkSocket } from '../netlink/socket.ts';
import type { Chain } from './chain.ts';
import { commit, removeNftTable } from './nftables-write.ts';
import type { TableName } from './nftables-write.ts';
import { listIn, NETFILTER } from './nftables.ts';
import { NftTable } from './table.ts';
import type { TableContent } from './table.ts';

const HOLDER = ['sleep', '2147483647'] as const;
const EXIT_TIMEOUT_MS = 5000;

interface Held {
  name: TableName;
  socket: NetlinkSocket;
  table: NftTable;
  holder: ChildProcess;
}

/** Methods throw KernelError. */
export class HeldTable {
  /** Becomes false if the kernel refuses the flag. Then there is no table. */
  isSupported = true;
  readonly #prefix: TableName;
  #held: Held | undefined;

  /** The table's name is this one with the process ID of its holder. */
  constructor(prefix: TableName) {
    this.#prefix = prefix;
  }

  /** Whether the table would end with this process. The next write starts another holder. */
  get lacksHolder(): boolean {
    const { pid, exitCode, signalCode } = this.#held?.holder ?? {};
    return this.#held !== undefined && (pid === undefined || (exitCode ?? signalCode) !== null);
  }

  /** Makes the kernel have this table, or none, and then removes those of other processes among its `chains`. */
  write(content: TableContent | undefined, chains: readonly Chain[]): void {
    const former = this.#held;
    // without the program, a new table would be no better
    const isOrphan = this.lacksHolder && former?.holder.pid !== undefined;
    if (content === undefined || !this.isSupported) this.#held = undefined;
    else if (former === undefined || isOrphan) this.#held = this.#create(content);
    else former.table.update(content);
    if (former !== undefined && former !== this.#held) release(former);
    this.#removeOthers(chains);
  }

  #removeOthers(chains: readonly Chain[]): void {
    const { family, table: prefix } = this.#prefix;
    const names = chains.flatMap((chain) => (chain.family === family ? chain.table : []));
    for (const table of new Set(names))
      if (table.startsWith(`${prefix}-`) && table !== this.#held?.name.table) removeOther({ family, table });
  }

  /** The table stays in force. */
  close(): void {
    this.#held?.socket.close();
    this.#held = undefined;
  }

  #create(content: TableContent): Held | undefined {
    const socket = new NetlinkSocket(NETFILTER.protocol);
    const holder = startHolder(socket);
    // A rule set that names a table with an owner fails to load as a whole. `nft list ruleset` does not quote the space,
    // so a saved rule set has another table, which ends with the nft that loads it.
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
  socket.close();
}

/** Deletes the table first, because the holder takes a moment to end. */
function release(held: Held): void {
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
    // a copy ends by itself if it has an owner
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
