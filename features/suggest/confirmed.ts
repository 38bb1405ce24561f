/**
 * A client's host cannot know whether the rules on the server's host have denied a connection, and a denied one must
 * not be suggested. So this file compares the records of both hosts, before suggestions.ts turns the rest into rules.
 */
import { eachInSteps, filterInSteps, type Steps } from '../../base/core/index.ts';
import type { Named, SeenConnection } from '../../observe/index.ts';
import { serviceId } from './peers.ts';

/**
 * Removes the connections that the server's rules may have denied. `checked` are the connections from other hosts to
 * which a server has applied rules on requests.
 */
export function* confirmed(
  seen: readonly SeenConnection[],
  checked: readonly SeenConnection[],
): Steps<SeenConnection[]> {
  const serverHasAccepted = yield* serverRecords(seen);
  const serverChecksRequests = yield* serverRecords(checked);
  return yield* filterInSteps(seen, (each) => {
    const { other } = each;
    // No other host of this cluster has a record of it.
    if (other === undefined || other.cluster !== undefined) return true;
    // The client has got no answer, or an error that may come from the server's rules on requests.
    if (each.isUnconfirmed) return serverHasAccepted(each, other) && !serverChecksRequests(each, other);
    // These requests have passed.
    if (each.requests !== undefined) return true;
    // An answer can come from the server's proxy. Its host then reports the requests that have passed, for both sides.
    return serverHasAccepted(each, other) || !serverChecksRequests(each, other);
  });
}

/** Returns a test for whether the server's side of a connection, which either end has recorded, is among these. */
function* serverRecords(
  records: readonly SeenConnection[],
): Steps<(seen: SeenConnection, other: Named) => boolean> {
  const key = (server: Named, { protocol, port }: SeenConnection, client: Named): string =>
    `${serviceId(server)} ${protocol} ${port} ${serviceId(client)}`;
  const keys = new Set<string>();
  yield* eachInSteps(records, (each) => {
    if (each.direction === 'ingress' && each.requests === undefined && each.other !== undefined)
      keys.add(key(each, each, each.other));
  });
  return (seen, other) => {
    const [client, server] = seen.direction === 'egress' ? [seen, other] : [other, seen];
    return keys.has(key(server, seen, client));
  };
}
