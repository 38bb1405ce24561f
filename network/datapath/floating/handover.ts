/** The agent's part in moving connections between hosts. bpf/lib/service/move.h has that of the programs. */
import type { Log, Supervisor, Task } from '../../../base/core/index.ts';
import type { Datapath } from '../datapath.ts';
import { replaceLostRelays } from './lost-relays.ts';
import { relaxTcpTracking, restoreTcpTracking } from './tcp-tracking.ts';

export interface HandoverOptions {
  datapath: Pick<Datapath, 'floating' | 'hosts' | 'conntrack' | 'balancer' | 'uplinks'>;
  /** Whether the host with this name is unreachable. */
  isLost: (node: string) => boolean;
  runDir: string;
  supervisor: Supervisor;
  log: Log;
}

/** Linux reports no change of a sysctl. */
const CHECK_MS = 30_000;

export class Handover {
  readonly #options: HandoverOptions;
  /** Exists only while there are floating addresses. */
  #task: Task | undefined;
  /** Addresses of the hosts that were reachable in the last run. */
  #relays: ReadonlySet<string> | undefined;
  #isClosed = false;

  constructor(options: HandoverOptions) {
    this.#options = options;
  }

  /** Call it after the floating addresses or the health of a host have changed. */
  update(): void {
    const { datapath, supervisor, runDir } = this.#options;
    if (this.#isClosed) return;
    if (datapath.floating.list().length > 0) {
      const name = 'keep connections to floating addresses open';
      this.#task ??= supervisor.start({ name, everyMs: CHECK_MS, run: () => this.#run() });
      return this.#task.wake();
    }
    void this.#task?.stop();
    this.#task = undefined;
    restoreTcpTracking(runDir);
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    await this.#task?.stop();
  }

  async #run(): Promise<void> {
    const { datapath, isLost, runDir, log } = this.#options;
    relaxTcpTracking(runDir);
    const hosts = [...(datapath.hosts.facts ?? [])];
    const relays = new Set(hosts.flatMap(([name, { address }]) => (isLost(name) ? [] : address)));
    const hasLost = this.#relays === undefined || [...this.#relays].some((relay) => !relays.has(relay));
    const connections = hasLost ? await replaceLostRelays(datapath, relays) : 0;
    this.#relays = relays;
    if (connections > 0) log.info('this host answers the clients of a lost host itself', { connections });
  }
}
