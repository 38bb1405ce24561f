/** Suggests DNS for exactly the containers that need it. */
import type { api } from '../../base/core/index.ts';
import type { Named, SeenConnection } from '../../observe/index.ts';
import { serviceId } from './peers.ts';

const DNS_PORT = 53;
const [TCP, UDP] = [6, 17];
/** A peer that no rule has. Its entry says that a container has got an answer about the outside. */
const ANSWERED = '';

/** Whether an answer is of use. Docker also forwards the names of containers that have not started yet, which fail. */
export function isOutsideAnswer(
  { rcode, type, addresses }: api.FlowDns,
  isInside: (address: string) => boolean,
): boolean {
  return rcode === 0 && (['A', 'AAAA'].includes(type) ? !addresses.every(isInside) : type !== 'PTR');
}

export function answerEntry(client: Named, lastSeen: number): SeenConnection {
  return { ...client, peer: ANSWERED, direction: 'egress', protocol: UDP, port: DNS_PORT, lastSeen };
}

/** Leaves out the queries of containers that have got no answer of use: DNS for all names would be a way out for data. */
export function withoutVainLookups(seen: readonly SeenConnection[]): SeenConnection[] {
  const answered = new Set(seen.filter(({ peer }) => peer === ANSWERED).map(serviceId));
  const isLookup = ({ direction, other, protocol, port }: SeenConnection): boolean =>
    direction === 'egress' && other === undefined && protocol === UDP && port === DNS_PORT;
  return seen.filter((each) => each.peer !== ANSWERED && (!isLookup(each) || answered.has(serviceId(each))));
}

export const isUnnamed = (seen: SeenConnection): boolean => seen.isUnnamed === true;

/**
 * Adds DNS for a container that has connected to addresses whose names weir could not see. An address that it
 * has reached by a known name too needs none.
 */
export function withUnseenLookups(own: readonly SeenConnection[]): SeenConnection[] {
  const named = new Set(own.map(({ address, protocol, port }) => `${address} ${protocol} ${port}`));
  const kept = own.filter(
    (each) => !isUnnamed(each) || !named.has(`${each.peer} ${each.protocol} ${each.port}`),
  );
  const first = kept.find(isUnnamed);
  if (first === undefined) return kept;
  const { requests: _requests, serverName: _name, ...client } = first;
  // only this peer lets Docker forward queries from the host
  return [...kept, ...[UDP, TCP].map((protocol) => ({ ...client, peer: 'world', protocol, port: DNS_PORT }))];
}
