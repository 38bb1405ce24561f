/**
 * Finds out who really receives a DNS query that a container has sent to an address.
 *
 * The resolver forwards such queries from the host, so weir has to apply the container's rules to them itself
 * (dns-rules.ts). But the address may be a published port or a load-balanced service, and the rules are about the
 * containers behind it. This file returns each possible receiver as a `Peer`: its identity and its labels. `datapath`
 * has the current containers, ports and services.
 */
import { cidrContains, ipFamily, leadsToSender, parseCidr, TCP } from '../../../base/core/index.ts';
import { type Datapath, isAuthenticated, type Owner } from '../../../network/datapath/index.ts';
import { RESERVED } from '../../../base/identity/index.ts';
import type { Peer } from '../../../policy/index.ts';

const DNS_PORT = 53;
const ANY = { 4: '0.0.0.0', 6: '::' } as const;
const WORLD: Peer = { id: RESERVED.world, labels: ['reserved:world'] };

interface Target {
  /** Empty for `publicServer`. */
  address: string;
  port: number;
  /** Whether the query is sent to a published port of the host. */
  published: boolean;
}

export interface DnsServer extends Target {
  peer: Peer;
  /** Whether traffic to the server counts as authenticated, for rules that require that. */
  isAuthenticated: boolean;
  /** Set for containers of this host and of others. */
  container?: Pick<Owner, 'network' | 'groups' | 'audit'>;
  /** Set for a container on one of Docker's bridges. */
  isBridged?: true;
}

/** Returns the container behind a published port, all backends of a service, or else the server with this address. */
export function serversAt(datapath: Datapath, server: string, protocol: number): DnsServer[] {
  const [address = ''] = server.split('%'); // This removes the interface from a link-local address.
  const targets = serverTargets(datapath, address, protocol === TCP ? 'tcp' : 'udp');
  const found = targets.length > 0 ? targets : [{ address, port: DNS_PORT, published: false }];
  return found.map((target) => ({
    ...target,
    ...serverAt(datapath, target.address),
    isAuthenticated: isAuthenticated(datapath.object.maps, target.address),
  }));
}

/** Returns a server on the internet for which this is the narrowest CIDR of the rules; without one, any other. */
export function publicServer({ enforcement }: Datapath, cidr: string | undefined): DnsServer {
  const peer = enforcement.ranges.find((range) => range.cidr === cidr) ?? WORLD;
  return { address: '', port: DNS_PORT, published: false, isAuthenticated: false, peer };
}

/** Returns the backends to which port 53 of the address `to` is forwarded; none if it is an ordinary address. */
function serverTargets(
  { balancer, ipcache, ports: publishedPorts }: Datapath,
  to: string,
  protocol: 'tcp' | 'udp',
): Target[] {
  const published = leadsToSender(to) || ipcache.sources.host.includes(to);
  const ports = (published ? publishedPorts.list() : []).filter(
    (each) =>
      each.protocol === protocol &&
      each.hostPort === DNS_PORT &&
      each.except?.includes(to) !== true &&
      [to, ANY[ipFamily(to)]].includes(each.hostAddress),
  );
  const candidates = balancer
    .forDns()
    .filter((each) => each.protocol === protocol || each.protocol === 'any');
  const external = candidates.find((each) =>
    each.external?.some(({ address, port }) => address === to && port === DNS_PORT),
  );
  if (external !== undefined)
    return external.backends.map(({ address, port }) => ({ address, port, published: true }));
  const balanced = candidates.filter(({ addresses, hostPorts, port }) =>
    published ? hostPorts.includes(DNS_PORT) : addresses.includes(to) && [DNS_PORT, 0].includes(port),
  );
  const all = [...ports, ...balanced.flatMap(({ backends }) => backends)];
  // Port 0 stands for a service that forwards every port unchanged.
  return all.map(({ address, port }) => ({ address, port: port || DNS_PORT, published }));
}

function serverAt(datapath: Datapath, address: string): Pick<DnsServer, 'peer' | 'container' | 'isBridged'> {
  const local = datapath.endpoints.withAddress(address);
  const container = local?.owner ?? datapath.overlay.list().get(address);
  if (container === undefined) return { peer: machineAt(datapath, address) };
  return {
    peer: { id: container.identity, labels: container.labels },
    container,
    ...(local?.isBridged && { isBridged: true }),
  };
}

/**
 * Returns the peer for an address that no container has: this host, another host of the cluster, the narrowest CIDR in
 * any rule that contains the address, or else the world. Another host also carries that CIDR, so that rules for the
 * CIDR apply to it.
 */
function machineAt({ enforcement, ipcache }: Datapath, address: string): Peer {
  if (ipcache.sources.host.includes(address)) return { id: RESERVED.host, labels: ['reserved:host'] };
  const containingRanges = enforcement.ranges.filter(({ cidr }) => cidrContains(parseCidr(cidr), address));
  const closest = containingRanges.toSorted((a, b) => parseCidr(b.cidr).length - parseCidr(a.cidr).length)[0];
  if (!ipcache.sources.nodes.some((node) => node.address === address)) return closest ?? WORLD;
  const range = closest && { cidr: closest.cidr, range: closest.id };
  return { id: RESERVED['remote-node'], labels: ['reserved:remote-node'], ...range };
}
