/**
 * Converts the source or destination of `weir policy trace` to the labels that rules select. A "party" is that source
 * or destination as the user gave it: labels, an endpoint, an identity or an address. For example, the address of a
 * container becomes the labels of its identity, and the external address 203.0.113.7 becomes `cidr:203.0.113.7/32`.
 */
import { type api, cidrContains, ipFamily, parseCidr, UserError } from '../../../base/core/index.ts';
import { selectEndpoints, selectIdentity } from '../../../network/endpoint/index.ts';
import { NETWORK_LABEL, RESERVED } from '../../../base/identity/index.ts';
import type { TraceSources } from '../sources.ts';
import { HostSnapshot } from './snapshot.ts';

const ADDRESS_LABEL = 'cidr:';
const MAX_ADDRESSES = 50;

/**
 * Returns the labels. Throws UserError ENDPOINT_NOT_FOUND, ENDPOINT_AMBIGUOUS, IDENTITY_NOT_FOUND, BAD_CIDR, or
 * TRACE_INVALID for an address of the cluster that is not in use. An external address has the DNS names that the
 * containers of `clients` have resolved to it; without clients, those of any container.
 */
export function labelsOfParty(
  sources: TraceSources,
  { labels = [], endpoint, identity, address }: api.TraceParty,
  endpoints: readonly api.Endpoint[],
  clients: readonly api.Endpoint[] = [],
): string[] {
  if (endpoint !== undefined) return selectIdentity([...endpoints], endpoint).labels;
  if (identity !== undefined) return labelsOfIdentity(sources, identity);
  if (address !== undefined) return labelsAt(sources, address, clients);
  const [only = '', ...others] = labels;
  return others.length === 0 && only.startsWith(ADDRESS_LABEL)
    ? labelsAt(sources, only.slice(ADDRESS_LABEL.length), clients)
    : labels;
}

/** Returns the DNS name of a party that is given by one. */
export function dnsNameOf({ labels = [] }: api.TraceParty): string | undefined {
  return /^fqdn:([^,]+)$/.exec(labels.join())?.[1]?.toLowerCase();
}

/**
 * Returns each address to which a DNS name has resolved, with its party, up to `MAX_ADDRESSES`. Returns none if the party is
 * not a DNS name.
 */
export function resolvedParties(
  { datapath, learnedNames }: TraceSources,
  { labels = [] }: api.TraceParty,
): { name: string; address: string; party: api.TraceParty }[] {
  const [label = ''] = labels;
  if (labels.length !== 1 || !label.startsWith('fqdn:')) return [];
  const found = learnedNames.list().filter(({ name }) => `fqdn:${name}` === label.toLowerCase());
  // Rules on names do not apply to addresses of the host or of containers, so these are traced without the name.
  return found.slice(0, MAX_ADDRESSES).map(({ name, address }) => {
    const isNamed = datapath.enforcement.named.namesOf(address).length > 0;
    const named = { labels: [label, ADDRESS_LABEL + parseCidr(address).text] };
    return { name, address, party: isNamed ? named : { address } };
  });
}

/**
 * Returns an address that the source got in a DNS answer for the destination's name, but that the agent could not
 * allow, with the reason. That happens at the limit of learned addresses for one container, or if a BPF map is full.
 */
export function refusedAddress(
  { learnedNames }: TraceSources,
  { source, destination: { labels = [] } }: api.TraceRequest,
  endpoints: readonly api.Endpoint[],
): { address: string; reason: string } | undefined {
  const containers = partyEndpoints(source, endpoints).map(({ containerId }) => containerId);
  const name = labels.length === 1 ? labels[0]?.toLowerCase() : undefined;
  return learnedNames
    .refused()
    .filter(({ container }) => containers.length === 0 || containers.includes(container))
    .find((each) => `fqdn:${each.name}` === name);
}

/** Returns the endpoints that are given by address, endpoint or container. */
export function partyEndpoints(
  { endpoint, address }: api.TraceParty,
  endpoints: readonly api.Endpoint[],
): api.Endpoint[] {
  if (endpoint !== undefined) return selectEndpoints([...endpoints], endpoint);
  return endpoints.filter(({ ipv4, ipv6 }) => address !== undefined && [ipv4, ipv6].includes(address));
}

/**
 * Returns the network of a party that is a single endpoint; undefined for labels and for a container on several
 * networks.
 */
export function networkOfParty(
  party: api.TraceParty,
  endpoints: readonly api.Endpoint[],
): string | undefined {
  const [only, ...others] = partyEndpoints(party, endpoints);
  return others.length === 0 ? only?.network : undefined;
}

/** Returns whether the party is in audit mode. A party without endpoints has the global mode. */
export function isAudited(
  { datapath }: Pick<TraceSources, 'datapath'>,
  party: api.TraceParty,
  endpoints: readonly api.Endpoint[],
): boolean {
  const matching = partyEndpoints(party, endpoints);
  return datapath.audit || (matching.length > 0 && matching.every(({ policy }) => policy.audit));
}

/** Whether the labels are those of a container, and all its networks pass a test. */
export function isOnlyOn(labels: readonly string[], test: (network: string) => boolean): boolean {
  const networks = labels.filter((label) => label.startsWith(`${NETWORK_LABEL}=`));
  return networks.length > 0 && networks.every((label) => test(label.slice(NETWORK_LABEL.length + 1)));
}

export function isOnlyOnBridges({ datapath }: TraceSources, labels: readonly string[]): boolean {
  return isOnlyOn(labels, (network) => datapath.enforcement.context.isBridge?.(network) === true);
}

function labelsOfIdentity({ labelsOf }: TraceSources, identity: number): string[] {
  const labels = labelsOf(identity);
  if (labels.length > 0) return labels;
  throw new UserError('IDENTITY_NOT_FOUND', `no identity ${identity} on this host`, {
    hint: '`weir identity list` shows all identities',
  });
}

/**
 * Returns the labels at an address, which can belong to a container, to the host or to the outside. A prefix is always
 * outside.
 */
function labelsAt(sources: TraceSources, text: string, clients: readonly api.Endpoint[]): string[] {
  const cidr = parseCidr(text);
  const isAddress = cidr.length === (ipFamily(cidr.address) === 4 ? 32 : 128);
  if (!isAddress) return [ADDRESS_LABEL + cidr.text];
  const { host, floating, nodes, cluster } = sources.datapath.ipcache.sources;
  if (floating.includes(cidr.address)) return ['reserved:host'];
  if (!host.includes(cidr.address) && nodes.some(({ address }) => address === cidr.address))
    return ['reserved:remote-node', ADDRESS_LABEL + cidr.text];
  const containers = clients.length === 0 ? [undefined] : clients.map(({ containerId }) => containerId);
  const names = new Set(
    containers.flatMap((id) => sources.datapath.enforcement.named.namesOf(cidr.address, id)),
  );
  if (names.size > 0) return [...Array.from(names, (name) => `fqdn:${name}`), ADDRESS_LABEL + cidr.text];
  const isHost = host.some((address) => address === cidr.address);
  // With the identity 0 ("not known"), `peerAt` finds only a container of this host, by its address.
  const peer = new HostSnapshot(sources).peerAt(cidr.address, isHost ? RESERVED.host : 0);
  if (peer !== undefined) return [...peer.labels];
  const range = cluster.find((text) => cidrContains(parseCidr(text), cidr));
  if (range === undefined) return [ADDRESS_LABEL + cidr.text];
  throw new UserError('TRACE_INVALID', `trace: no container has the address ${cidr.address} of ${range}`, {
    hint: '`weir ip list` shows the addresses in use',
  });
}
