/**
 * Resolves a DNS name that is the destination of `weir policy trace` as the source's Docker would, if no DNS server is
 * involved: to an address of `--add-host`, or to the containers that have the name, as by a network alias or `--link`.
 */
import { networkLabel } from '../../../base/identity/index.ts';
import { listDnsNames } from '../../multi-host/index.ts';
import { dnsNameOf } from '../host/party.ts';
import type { ParsedTrace, TraceSources } from '../sources.ts';
import { EndFinder } from './ends.ts';

/**
 * Replaces the destination by what its name stands for. Other requests are returned unchanged. `--link` and `--add-host`
 * are known only for containers of this host. Rejects with the errors of `EndFinder.find`.
 */
export async function withNamedContainers(sources: TraceSources, request: ParsedTrace): Promise<ParsedTrace> {
  const name = dnsNameOf(request.destination);
  if (name === undefined) return request;
  const clients = (await new EndFinder(sources).find(request.source)).map(({ endpoints }) => endpoints[0]);
  const own = clients.flatMap(
    ({ containerId }) => sources.endpoints.aliases.privateNamesOf(containerId) ?? [],
  );
  const address = own.flatMap(({ hosts }) => hosts).find((each) => each.name.toLowerCase() === name)?.address;
  if (address !== undefined) {
    const destination = address === 'host-gateway' ? { labels: ['reserved:host'] } : { address };
    return { ...request, destination, destinationName: name };
  }
  const link = own.flatMap(({ links }) => links).find(({ alias }) => alias.toLowerCase() === name);
  const labels = [...(request.source.labels ?? []), ...clients.flatMap(({ identity }) => identity.labels)];
  const backends = addressesNamed(sources, link?.target.toLowerCase() ?? name)
    .filter(({ network }) => labels.includes(networkLabel(network)))
    .map((each) => ({ address: each.address }));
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
    return listDnsNames(container).includes(name)
      ? { network, address: key.slice(key.indexOf('/') + 1) }
      : [];
  });
  return [...endpoints.aliases.addressesOf(name), ...others];
}
