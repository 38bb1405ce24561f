/**
 * Resolves a DNS name that is the destination of `weir policy trace` to the containers that have it, as by a network
 * alias. Docker and weir answer for such a name themselves, so a connection goes to these containers, whatever a DNS
 * server would say.
 */
import { networkLabel } from '../../../base/identity/index.ts';
import { listShortNames } from '../../multi-host/index.ts';
import type { ParsedTrace, TraceSources } from '../sources.ts';
import { EndFinder } from './ends.ts';

/**
 * Replaces the destination by the containers with its name on the source's networks. Other requests are returned
 * unchanged. Rejects with the errors of `EndFinder.find`.
 */
export async function withNamedContainers(sources: TraceSources, request: ParsedTrace): Promise<ParsedTrace> {
  const name = /^fqdn:([^,]+)$/.exec(request.destination.labels?.join() ?? '')?.[1]?.toLowerCase();
  const named = name === undefined ? [] : addressesNamed(sources, name);
  if (name === undefined || named.length === 0) return request;
  const ends = await new EndFinder(sources).find(request.source);
  const labels = [
    request.source.labels ?? [],
    ...ends.map(({ endpoints }) => endpoints[0].identity.labels),
  ].flat();
  const backends = named
    .filter(({ network }) => labels.includes(networkLabel(network)))
    .map(({ address }) => ({ address }));
  const [destination] = backends;
  return destination === undefined ? request : { ...request, destination, backends, destinationName: name };
}

/** Returns the addresses of the containers of all hosts that have a name. */
function addressesNamed(
  { endpoints, containers }: TraceSources,
  name: string,
): { network: string; address: string }[] {
  const others = [...(containers?.others ?? [])].flatMap(([key, container]) => {
    const { network } = container;
    const names = listShortNames(container).flatMap((each) => [each, `${each}.${network}`]);
    const hasName = names.some((each) => each.toLowerCase() === name);
    return hasName ? { network, address: key.slice(key.indexOf('/') + 1) } : [];
  });
  return [...endpoints.aliases.addressesOf(name), ...others];
}
