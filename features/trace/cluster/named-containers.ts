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
  const own = clients.flatMap(({ containerId }) => sources.endpoints.names.privateNamesOf(containerId) ?? []);
  const address = own.flatMap(({ hosts }) => hosts).find((each) => each.name.toLowerCase() === name)?.address;
  if (address !== undefined) {
    const destination = address === 'host-gateway' ? { labels: ['reserved:host'] } : { address };
    return { ...request, destination, destinationName: name };
  }
  const link = own.flatMap(({ links }) => links).find(({ alias }) => alias.toLowerCase() === name);
  const labels = [...(request.source.labels ?? []), ...clients.flatMap(({ identity }) => identity.labels)];
  const named = addressesNamed(sources, link?.target.toLowerCase() ?? name).filter(({ network }) =>
    labels.includes(networkLabel(network)),
  );
  const backends = named.map((each) => ({ address: each.address }));
  const [destination] = backends;
  if (destination === undefined) return request;
  // Docker writes the links of its default bridge to /etc/hosts.
  const isLocalName = named.some(({ network }) => network !== 'bridge');
  return { ...request, destination, backends, destinationName: name, ...(isLocalName && { isLocalName }) };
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
  return [...endpoints.names.addressesOf(name), ...others];
}
