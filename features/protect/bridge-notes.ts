/** Warns of the learned entries that may be wrong because their container is on one of Docker's bridges. */
import { type api, tryAddress } from '../../base/core/index.ts';
import { splitItem } from '../../policy/index.ts';
import { listedSelector, shortList } from './gaps.ts';
import { findScope, includes, type Line, type Scope } from './protection.ts';

/** `scopes` are those before the change that adds the lines. */
export function bridgeNotes(
  containers: readonly api.ListedContainer[],
  added: readonly Line[],
  scopes: readonly Scope[],
): string[] {
  const note = (find: (each: api.ListedContainer, own: Line[]) => Line[], text: string): string[] => {
    const found = containers.flatMap((each) => {
      const labels = listedSelector(each);
      const own = each.isOnBridge ? added.filter(({ selector }) => includes(selector, labels)) : [];
      const entries = find(each, own).map(({ entry }) => entry);
      return entries.length === 0 ? [] : `${each.name} (${shortList(entries)})`;
    });
    return found.length === 0 ? [] : [`${found.join(', ')}: ${text}`];
  };
  return [
    ...note(
      (each, own) => (predatesLearning(each, scopes) ? own.filter(isBareAddress) : []),
      'started before learning began, so weir may have missed the DNS name of the address, and would refuse its next lookup; restart the container once while it learns (if it is enforced, first run `weir protect NAME --for 1h`)',
    ),
    ...note(
      (each, own) => own.filter((line) => opensPublishedPort(each, line)),
      'world opens the port to everybody, and is also learned from clients that Docker hides, such as the host at localhost; if only the host needs the port, publish it on 127.0.0.1',
    ),
  ];
}

/** It is true too if one of the two times is unknown. */
function predatesLearning(container: api.ListedContainer, scopes: readonly Scope[]): boolean {
  const scope = findScope(scopes, listedSelector(container));
  return !(scope?.state === 'learning' && Date.parse(container.startedAt ?? '') >= Date.parse(scope.since));
}

/** DNS servers are left out, because clients know them by address. */
function isBareAddress({ direction, entry }: Line): boolean {
  const address = tryAddress(splitItem(entry).peer.replace(/^\[(.*)\]$/, '$1'));
  return direction === 'egress' && address !== undefined && !entry.includes(':53/');
}

/** The record of a connection does not say whether Docker has hidden its client, so each such line counts. */
function opensPublishedPort({ ports }: api.ListedContainer, { direction, entry }: Line): boolean {
  return (
    direction === 'ingress' &&
    ports.some(({ port, protocol }) => entry === `world:${port}/${protocol.toLowerCase()}`)
  );
}
