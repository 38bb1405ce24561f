/** Compares what the hosts of client and server have seen: only the server's host knows what its rules have denied. */
import type { Named, SeenConnection } from '../../observe/index.ts';
import { serviceId, shortPeer } from './peers.ts';

/** Returns a test for whether one of these connections has reached the server of a client's connection. */
function arrivals(seen: readonly SeenConnection[]): (egress: SeenConnection, server: Named) => boolean {
  const keys = new Set(
    seen
      .filter(({ direction, requests }) => direction === 'ingress' && requests === undefined)
      // an earlier release reports only the text of the peer
      .map(
        (each) =>
          `${serviceId(each)} ${each.protocol} ${each.port} ${each.other ? serviceId(each.other) : each.peer}`,
      ),
  );
  return (egress, server) =>
    [serviceId(egress), shortPeer(egress, server)].some((client) =>
      keys.has(`${serviceId(server)} ${egress.protocol} ${egress.port} ${client}`),
    );
}

/** Returns a connection as its client has it. */
function ofClient(seen: SeenConnection, other: Named): [egress: SeenConnection, server: Named] {
  const { protocol, port, lastSeen } = seen;
  if (seen.direction === 'egress') return [seen, other];
  return [{ ...other, peer: '', direction: 'egress', protocol, port, lastSeen }, seen];
}

/**
 * Leaves out what the server's rules have denied. `checked` are the connections from other hosts to which a server has
 * applied rules on requests: its host reports the requests that have passed, for both sides.
 */
export function confirmed(
  seen: readonly SeenConnection[],
  checked: readonly SeenConnection[],
): SeenConnection[] {
  const [hasArrived, isChecked] = [arrivals(seen), arrivals(checked)];
  return seen.filter((each) => {
    if (each.other === undefined || each.other.cluster !== undefined) return true;
    const edge = ofClient(each, each.other);
    if (each.isUnconfirmed) return hasArrived(...edge) && !isChecked(...edge);
    return each.requests !== undefined || hasArrived(...edge) || !isChecked(...edge);
  });
}
