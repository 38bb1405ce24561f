/**
 * Replaces the BPF maps without losing packets or connections, when an upgrade has changed their structs or the user
 * has changed their size. A loaded program is bound to its maps, so maps and programs must change together. The old
 * programs keep using the old maps while new maps are created and filled beside them. Then every hook gets its new
 * program, and the old maps are deleted.
 *
 * The folders of the pins record the progress, so that the next process can continue after a crash at any point:
 *   maps/        in use; the only folder unless a migration is running
 *   next/        being filled; only valid if `swapping` exists
 *   swapping/    some hooks may have programs that use `next`
 *   former/      no longer in use
 *
 * A hook is a place where a program is attached, such as the ingress of one device. A pin is a file in the BPF file
 * system that keeps a map alive without a process.
 */
import { existsSync, mkdirSync, readdirSync, renameSync, rmdirSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { BpfMap, KernelError } from '../../base/kernel/index.ts';
import { Conversion } from './conversion.ts';

/**
 * The maps that the constructor copies, before the agent restores its own state. The new agent needs their entries
 * until it has done so. docs/reference/maps.md describes each map.
 *
 * The agent could rebuild weir_ipcache, but only this map has the identity numbers of address ranges.
 * weir_request and weir_ct contain these numbers. With other ones, connections would get the L7 rules of other servers.
 */
const STATE = [
  'weir_config',
  'weir_device',
  'weir_endpoint',
  'weir_bridges',
  'weir_bridged',
  'weir_port',
  'weir_published',
  'weir_broadcast',
  'weir_uplink',
  'weir_source',
  'weir_name',
  'weir_health',
  'weir_metrics',
  'weir_ipcache',
  'weir_named',
  'weir_proxy',
  'weir_request',
  'weir_released',
  'weir_passthrough',
  'weir_former',
  'weir_checksum',
  'weir_slot',
  'weir_holder',
  'weir_turn',
] as const;

/** The maps with the state of flows, which the agent cannot rebuild. */
const FLOWS = ['weir_ct', 'weir_nat', 'weir_balance', 'weir_affinity', 'weir_fragment', 'weir_traffic'];

/**
 * The fields of each map's values that are not copied. The programs delete an ended connection only if it has a "ticket"
 * in an eviction queue (bpf/lib/connection/table.h), and the new queues start empty. `serial` 0 means that the entry
 * has no ticket, and `stamp` 0 sends its next packet to the slow path, which issues one.
 */
const CLEARED: Record<string, string[]> = { weir_ct: ['serial', 'stamp'] };

/** A hook with a program of an earlier process. */
export interface Hook {
  /** Replaces the old program by the new one. */
  swap(): void;
  /**
   * Only for the hook of the L7 proxy's packets, which is swapped before all others. Its new program opens no
   * connection during the migration (CONFIG_MIGRATING), so both sets of maps have all connections of the proxy. A
   * program that lacks one would deliver the server's reply to the client.
   */
  isFirst?: boolean;
  /**
   * Only for the hooks where replies from outside arrive: the ingress of uplinks, of the tunnel and of loopback.
   * Attaches the new program as a second one, behind the old. The old program passes on a packet whose connection is
   * not in the old maps, and the new program then looks it up in the new maps. Dispose the result after `swap`.
   */
  attachBeside?(): Promise<Disposable>;
}

/** The folders of pins in `root`. */
export class PinFolders {
  readonly maps: string;
  readonly next: string;
  readonly #former: string;
  readonly #swapping: string;

  constructor(root: string) {
    this.maps = join(root, 'maps');
    this.next = join(root, 'next');
    this.#former = join(root, 'former');
    this.#swapping = join(root, 'swapping');
    this.#tidy();
  }

  /** Whether some hooks already use `next`, because an earlier process has swapped them. */
  get isSwapping(): boolean {
    return existsSync(this.#swapping);
  }

  /** Records that hooks are about to get programs that use `next`. */
  begin(): void {
    mkdirSync(this.#swapping, { recursive: true });
  }

  /** Makes `next` the maps in use. */
  finish(): void {
    renameSync(this.maps, this.#former);
    this.#tidy();
  }

  /** Deletes an unfinished migration that this process cannot continue. */
  discard(): void {
    rmSync(this.next, { recursive: true, force: true });
    if (this.isSwapping) rmdirSync(this.#swapping);
  }

  /** Completes an interrupted `finish`, and deletes the folders that no program uses. */
  #tidy(): void {
    if (!existsSync(this.maps) && existsSync(this.next)) renameSync(this.next, this.maps);
    if (!this.isSwapping || !existsSync(this.next)) this.discard();
    rmSync(this.#former, { recursive: true, force: true });
  }
}

/** A migration, from loading the new programs until `run` has put them into force. */
export class MapMigration {
  readonly #folders: PinFolders;
  readonly #isResumed: boolean;
  readonly #old = new Map<string, BpfMap>();
  readonly #map: (name: string) => BpfMap;
  readonly #hooks = new Map<string, Hook>();

  /**
   * `map` returns a new map by name. `isResumed` means that an earlier process has filled the new maps, and some programs
   * use them. Otherwise this fills the maps that the agent reads when it starts, and throws MapFullError if one of them
   * is too small.
   */
  constructor(folders: PinFolders, map: (name: string) => BpfMap, isResumed: boolean) {
    this.#folders = folders;
    this.#map = map;
    this.#isResumed = isResumed;
    for (const name of readdirSync(folders.maps)) {
      const old = BpfMap.openPinned(join(folders.maps, name));
      if (old !== undefined) this.#old.set(name, old);
    }
    try {
      if (!isResumed) copy(this.#conversions(STATE), { onlyNew: false });
    } catch (error) {
      this.close();
      throw error;
    }
  }

  /**
   * Defers the replacement of a program until `run`, because the new program does not have the old one's connections
   * yet. `where` identifies the hook.
   */
  add(where: string, hook: Hook): void {
    this.#hooks.set(where, hook);
  }

  /** Removes a hook whose old program was detached. */
  drop(where: string): void {
    this.#hooks.delete(where);
  }

  /**
   * Copies the flows, and gives every hook its new program. Before the call, the agent must have written all that it
   * can rebuild, such as the policy, into the new maps. Hooks of deleted devices are skipped.
   *
   * Hooks can only be swapped one by one, while traffic continues. An old program records a new connection only in the
   * old maps, and a new program only in the new maps. This order lets replies find their connection in either:
   * 1. Copy all flows. This is the slow copy, and only the old programs run.
   * 2. Where replies arrive from outside, attach the new program behind the old one (`Hook.attachBeside`).
   * 3. Copy what has changed since step 1. Swap the proxy's hook (`Hook.isFirst`), and copy again. Then swap the other
   *    hooks, such as those of containers.
   * 4. Copy what the old programs have recorded during step 3, without overwriting newer entries (`onlyNew`).
   * 5. Swap the hooks of step 2, which removes their old programs. Then delete the old maps.
   *
   * For example, the containers A and B each connect to the internet during step 3. A still has its old program, so its
   * connection is in the old maps, and the uplink's old program delivers the reply. Step 4 copies that connection
   * before step 5 removes that program. B already has its new program, so its connection is only in the new maps. The
   * uplink's old program does not find it and passes the reply on, and the new program behind it delivers the reply.
   */
  async run(): Promise<void> {
    // After a crash, some programs already write to the new maps, so no copy may overwrite their newer entries.
    const onlyNew = this.#isResumed;
    const flows = this.#conversions(FLOWS);
    copy(flows, { onlyNew });
    this.#folders.begin();
    const attached = await this.#attachBeside();
    // Steps 3 to 5 must be quick, because a connection that opens meanwhile is in only one set of maps. So they have no
    // await. Also, each copy skips the entries that are unchanged since the last one, with or without `onlyNew`.
    copy(flows, { onlyNew });
    const hooks = [...this.#hooks.values()];
    for (const hook of hooks.filter(({ isFirst }) => isFirst)) {
      swap(hook);
      copy(flows, { onlyNew: true });
    }
    hooks.filter(({ attachBeside, isFirst }) => !attachBeside && !isFirst).forEach(swap);
    // Step 4. After step 5, no program reads the old maps.
    copy(flows, { onlyNew: true });
    hooks.filter((hook) => attached.has(hook)).forEach(swap);
    for (const secondProgram of attached.values()) secondProgram[Symbol.dispose]();
    this.#folders.finish();
    this.close();
  }

  close(): void {
    for (const map of this.#old.values()) map.close();
    this.#old.clear();
  }

  async #attachBeside(): Promise<Map<Hook, Disposable>> {
    const attached = new Map<Hook, Disposable>();
    for (const hook of this.#hooks.values()) {
      try {
        const secondProgram = await hook.attachBeside?.();
        if (secondProgram !== undefined) attached.set(hook, secondProgram);
      } catch (error) {
        if (!isDeviceGone(error)) throw error;
      }
    }
    return attached;
  }

  #conversions(names: readonly string[]): Conversion[] {
    return names.flatMap((name) => {
      const old = this.#old.get(name);
      return (old && Conversion.between(old, this.#map(name), CLEARED[name])) ?? [];
    });
  }
}

function copy(conversions: readonly Conversion[], options: { onlyNew: boolean }): void {
  for (const conversion of conversions) conversion.run(options);
}

/** Whether an error means that the device of a hook was deleted. */
function isDeviceGone(error: unknown): boolean {
  return error instanceof KernelError && ['ENOLINK', 'ENODEV'].includes(error.errno);
}

function swap(hook: Hook): void {
  try {
    hook.swap();
  } catch (error) {
    if (!isDeviceGone(error)) throw error;
  }
}
