/**
 * Connections to floating addresses whose relay is lost. The client's next packet would show the new way, but the server
 * may be the next to send. So this host translates their replies itself.
 */
import { CtWay } from '../../../bpf/index.ts';
import { TrackedConnections } from '../../../base/kernel/index.ts';
import type { Conntrack, Flow } from '../conntrack.ts';
import type { Frontend } from '../service/frontend.ts';
import { PUBLISHED } from '../stack/marks.ts';

export interface LostRelayParts {
  conntrack: Pick<Conntrack, 'flows' | 'amend'>;
  balancer: { frontends(): Frontend[] };
  uplinks: { leadsInside(address: string): boolean };
}

/** A relay does not pass on the frontend, so it is known only if no other one leads to the backend. */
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

/** `relays` are the addresses of the hosts that are reachable. Returns the number of connections. Throws KernelError. */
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
      // containers of the lost host have gone with it, and one of this host may have the same address
      if (!destination || uplinks.leadsInside(source.address)) continue;
      const seconds = Math.max(flow.expiresSeconds, 1);
      tracked.replace({ protocol, source, destination, newDestination, hasLabel: true }, seconds);
      conntrack.amend(flow, { isRelayed: 0, node: '::', way: CtWay.WAY_NETFILTER });
      count++;
    }
  } finally {
    tracked.close();
  }
  return count;
}
