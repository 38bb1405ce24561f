/** Lists the published ports that enforcing closes, by the host's port numbers, which are those that the user knows. */
import type { api } from '../../base/core/index.ts';
import { parseItem, splitItem } from '../../policy/index.ts';
import { portRanges } from '../suggest/index.ts';
import { BROADCAST, hasPort, HIDDEN, isPing, NOTHING } from './entries.ts';
import { listedSelector } from './gaps.ts';
import { findScope, includes, type Line, type Protection, selectorName } from './protection.ts';

const EVERYBODY = ['world', 'all'];
const HIDDEN_CLIENTS = 'localhost, but also every client of IPv6 if the container has none';

/** Returns the peers outside of containers that these lines admit at a port. */
function clientsAt(lines: readonly Line[], port: api.ContainerPort): string[] {
  const peers = lines.flatMap(({ entry }) =>
    entry !== NOTHING && !isPing(entry) && hasPort(entry, port.port, port.protocol.toLowerCase())
      ? splitItem(entry).peer
      : [],
  );
  const isOutside = (peer: string): boolean => {
    const { cidr, entity } = parseItem(peer);
    return (cidr ?? entity) !== undefined && entity !== BROADCAST;
  };
  return [...new Set(peers)].filter(isOutside).toSorted();
}

function clientsText(clients: readonly string[]): string {
  return clients.map((peer) => (peer === HIDDEN ? `${peer} (${HIDDEN_CLIENTS})` : peer)).join(', ');
}

/** Writes consecutive ports as a range, as in `21000-21010/tcp`. */
function portsText(ports: readonly api.ContainerPort[]): string {
  return portRanges(ports, 'hostPort')
    .map(({ first, last, protocol }) => `${first}${last > first ? `-${last}` : ''}/${protocol}`)
    .join(', ');
}

/**
 * Returns a sentence for each group of ports that is open to everybody before a change, and not afterwards. `isManaged` says
 * whether `weir protect` decides on a container's ingress, and no label or imported rule.
 */
export function closingPorts(
  containers: readonly api.ListedContainer[],
  [before, after]: readonly [Protection, Protection],
  isManaged: (container: api.ListedContainer) => boolean,
): string[] {
  const ingress = after.lines.filter(
    ({ direction, action }) => direction === 'ingress' && action === 'allow',
  );
  const sentences = containers.flatMap((container) => {
    const labels = listedSelector(container);
    const [was, is] = [before, after].map(({ scopes }) => findScope(scopes, labels)?.state === 'enforced');
    if (container.ports.length === 0 || was === true || is !== true || !isManaged(container)) return [];
    const lines = ingress.filter(({ selector }) => includes(selector, labels));
    const byClients = Map.groupBy(container.ports, (port) => {
      const clients = clientsAt(lines, port);
      const isLocal = /^(127\.|::1$)/.test(port.address) && clients.includes('host');
      return isLocal || clients.some((peer) => EVERYBODY.includes(peer)) ? 'all' : clientsText(clients);
    });
    byClients.delete('all');
    return Array.from(
      byClients,
      ([clients, ports]) =>
        `${portsText(ports)} of ${container.series ?? selectorName(labels)}: ${clients === '' ? 'closed to all clients outside' : `open only to ${clients}`}`,
    );
  });
  return [...new Set(sentences)];
}
