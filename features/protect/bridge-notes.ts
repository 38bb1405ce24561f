/** Warns of the learned entries that may be wrong because their container is on one of Docker's bridges. */
import { type api, tryAddress } from '../../base/core/index.ts';
import { splitItem } from '../../policy/index.ts';
import { listedSelector, shortList } from './gaps.ts';
import { findScope, includes, type Line, type Scope } from './protection.ts';

const MISSED_NAME =
  'started before learning began, so weir may have missed the DNS name of the address, and would refuse its next lookup; restart the container once while it learns (if it is enforced, first run `weir protect NAME --for 1h`)';

/** `scopes` are those before the change that adds the lines. */
export function bridgeNotes(
  containers: readonly api.ListedContainer[],
  added: readonly Line[],
  scopes: readonly Scope[],
): string[] {
  const found = containers.flatMap((each) => {
    if (!each.isOnBridge || !predatesLearning(each, scopes)) return [];
    const labels = listedSelector(each);
    const own = added.filter((line) => includes(line.selector, labels) && isBareAddress(line));
    return own.length === 0 ? [] : `${each.name} (${shortList(own.map(({ entry }) => entry))})`;
  });
  return found.length === 0 ? [] : [`${found.join(', ')}: ${MISSED_NAME}`];
}

/** It is true too if one of the two times is unknown. */
function predatesLearning(container: api.ListedContainer, scopes: readonly Scope[]): boolean {
  const scope = findScope(scopes, listedSelector(container));
  return !(scope?.state === 'learning' && Date.parse(container.startedAt ?? '') >= Date.parse(scope.since));
}

/** DNS servers are left out, because clients know them by address. */
export function isBareAddress({ direction, entry }: Line): boolean {
  const address = tryAddress(splitItem(entry).peer.replace(/^\[(.*)\]$/, '$1'));
  return direction === 'egress' && address !== undefined && !entry.includes(':53/');
}
