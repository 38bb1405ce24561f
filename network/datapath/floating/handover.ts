/**
 * This file keeps the clients' connections open when a floating address moves to another host. It runs on the host of
 * the backend, the container that serves a connection. bpf/lib/service/move.h has the BPF side.
 *
 * For example, host A holds the address, and forwards a client's packets to a backend on this host. A is then called
 * the relay, and the replies go back through it. If A fails, the replies would be lost. So this host changes these
 * connections, and answers the client directly.
 */
import type { Log, Supervisor, Task } from '../../../base/core/index.ts';
import type { Datapath } from '../datapath.ts';
import { relaxTcpTracking, restoreTcpTracking } from './tcp-tracking.ts';
import { CtWay } from '../../../bpf/index.ts';
import { TrackedConnections } from '../../../base/kernel/index.ts';
import type { Conntrack, Flow } from '../conntrack.ts';
import type { Frontend } from '../service/frontend.ts';
import { PUBLISHED } from '../stack/marks.ts';

export interface HandoverOptions {
  datapath: Pick<Datapath, 'floating' | 'hosts' | 'conntrack' | 'balancer' | 'uplinks'>;
  /** Whether the host with this name is unreachable. */
  isLost: (node: string) => boolean;
  runDir: string;
  supervisor: Supervisor;
  log: Log;
}

/** The interval of the check. Linux reports no change of a sysctl. */
const CHECK_MS = 30_000;

export class Handover {
  readonly #options: HandoverOptions;
  /** The task of the check, while there are floating addresses. */
  #task: Task | undefined;
  /** Addresses of the hosts that were reachable in the last run. */
  #reachableHosts: ReadonlySet<string> | undefined;
  #isClosed = false;

  constructor(options: HandoverOptions) {
    this.#options = options;
  }

  /**
   * Starts or stops the check. Call it after the floating addresses or the health of a host have changed. The check
   * keeps the sysctl of tcp-tracking.ts set, and takes over the connections whose relay is unreachable.
   */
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
    const hasLost =
      this.#reachableHosts === undefined || [...this.#reachableHosts].some((relay) => !relays.has(relay));
    const connections = hasLost ? await replaceLostRelays(datapath, relays) : 0;
    this.#reachableHosts = relays;
    if (connections > 0) log.info('this host answers the clients of a lost host itself', { connections });
  }
}

export interface LostRelayParts {
  conntrack: Pick<Conntrack, 'flows' | 'amend'>;
  balancer: { frontends(): Frontend[] };
  uplinks: { leadsInside(address: string): boolean };
}

/**
 * Returns the frontend, the floating address and port, to which the client of a relayed connection has connected. The
 * relay does not report it, so it is known only if exactly one frontend leads to the backend.
 */
function findFrontend({ protocol, destination }: Flow, frontends: readonly Frontend[]): Frontend | undefined {
  const [found, ...others] = frontends.filter(
    (frontend) =>
      frontend.protocol === protocol &&
      frontend.targets.some(
        ({ address, port }) => address === destination.address && port === destination.port,
      ),
  );
  return others.length === 0 ? found : undefined;
}

/**
 * Finds the connections to floating addresses whose relay is unreachable, and makes this host send their replies
 * directly to the client. The client's next packet would correct the path too, but the client may be waiting for the
 * server. `relays` are the addresses of the reachable hosts. Returns the number of changed connections. Throws
 * KernelError.
 */
export async function replaceLostRelays(parts: LostRelayParts, relays: ReadonlySet<string>): Promise<number> {
  const { conntrack, balancer, uplinks } = parts;
  const frontends = balancer.frontends().filter(({ isFloating }) => isFloating);
  if (frontends.length === 0) return 0;
  const tracked = new TrackedConnections(PUBLISHED);
  let count = 0;
  try {
    for await (const flow of conntrack.flows()) {
      const { protocol, source, destination: newDestination, entry } = flow;
      const destination = entry.isRelayed && !relays.has(entry.node) && findFrontend(flow, frontends);
      // Skip clients that were containers of the lost host: they are gone, and a local one may have the same address.
      if (!destination || uplinks.leadsInside(source.address)) continue;
      const seconds = Math.max(flow.expiresSeconds, 1);
      // Add the entry with which netfilter gives the replies the floating address as their source. Then make the BPF
      // programs pass the replies to netfilter instead of to the relay.
      tracked.replace({ protocol, source, destination, newDestination, hasLabel: true }, seconds);
      conntrack.amend(flow, { isRelayed: 0, node: '::', way: CtWay.WAY_NETFILTER });
      count++;
    }
  } finally {
    tracked.close();
  }
  return count;
}
