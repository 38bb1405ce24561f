/**
 * Finds out to whom an address belongs: a node, a container, a bridge, or nobody that this host knows. The author of a
 * Kubernetes Service can write any address into it, and would then receive that address's traffic. So frontends.ts uses
 * this file to refuse, for example, a node's address in `externalIPs`.
 */
import { type Cidr, cidrContains, cidrsOverlap, ipFamily, parseCidr } from '../../../base/core/index.ts';
import { METADATA } from '../../../policy/index.ts';

const SPECIAL = Object.entries({
  'a metadata address of a cloud': METADATA,
  'a loopback address': ['127.0.0.0/8', '::1/128'],
  'a link-local address': ['169.254.0.0/16', 'fe80::/10'],
  'a multicast address': ['224.0.0.0/4', 'ff00::/8'],
  'a reserved address': ['0.0.0.0/8', '240.0.0.0/4', '::/8'],
}).flatMap(([what, cidrs]) => cidrs.map((cidr) => ({ what, cidr: parseCidr(cidr) })));
/** For each first byte of IPv4, whether its /8 has special addresses. It speeds up the check of every endpoint. */
const HAS_SPECIAL = Array.from({ length: 256 }, (_, byte) => parseCidr(`${byte}.0.0.0/8`)).map((block) =>
  SPECIAL.some(({ cidr }) => cidrsOverlap(cidr, block)),
);

export interface AddressFacts {
  /** Where this agent reaches the API server. */
  server?: { address: string; port: number } | undefined;
  /** The namespaces whose Services may have `externalIPs`. */
  trustedNamespaces: readonly string[];
  /** The addresses of this host, and those of the other hosts of the cluster. */
  host: readonly string[];
  nodes: readonly string[];
  /** The main addresses of the hosts, with which they reach each other or the world. */
  main: readonly string[];
  /**
   * `cluster` has the CIDRs of weir's containers and services. `external` has the CIDRs within those that the host
   * reaches without weir.
   */
  cluster: readonly string[];
  external: readonly string[];
  /** The subnets of this host's networks, except the network of the pods. */
  otherNetworks: readonly string[];
  /** The subnets of Docker's bridges. */
  bridges: readonly string[];
}

/** Where an address is: on this host, on another one, in weir's networks (`container`), on a bridge, or outside. */
export type AddressLocation = 'host' | 'node' | 'container' | 'bridge' | 'outside';

const OWNERS: Record<AddressLocation, string | undefined> = {
  host: 'an address of a node',
  node: 'an address of a node',
  container: "in the range of weir's containers",
  bridge: 'in the subnet of a bridge',
  outside: undefined,
};

/** Returns a description if an address can be neither a Service's nor a backend's, such as "a loopback address". */
export function specialAddressKind(address: string): string | undefined {
  if (ipFamily(address) === 4 && !HAS_SPECIAL[Number.parseInt(address, 10)]) return undefined;
  const parsed = parseCidr(address);
  return SPECIAL.find(({ cidr }) => cidrContains(cidr, parsed))?.what;
}

/** Returns the length of the smallest CIDR that contains the address; -1 if none does. */
function longestPrefix(cidrs: readonly Cidr[], address: Cidr): number {
  return Math.max(-1, ...cidrs.filter((cidr) => cidrContains(cidr, address)).map(({ length }) => length));
}

export class Addresses {
  readonly #machines: ReadonlyMap<string, AddressLocation>;
  readonly #main: readonly string[];
  readonly #cidrs: Record<'cluster' | 'external' | 'otherNetworks' | 'bridges', Cidr[]>;

  constructor({ host, nodes, main, cluster, external, otherNetworks, bridges }: AddressFacts) {
    this.#main = main;
    this.#machines = new Map([
      ...nodes.map((address) => [address, 'node'] as const),
      ...host.map((address) => [address, 'host'] as const),
    ]);
    this.#cidrs = {
      cluster: cluster.map(parseCidr),
      external: external.map(parseCidr),
      otherNetworks: otherNetworks.map(parseCidr),
      bridges: bridges.map(parseCidr),
    };
  }

  locationOf(address: string): AddressLocation {
    return this.#machines.get(address) ?? this.#locationOfRange(address);
  }

  #locationOfRange(address: string): AddressLocation {
    const parsed = parseCidr(address);
    const cluster = longestPrefix(this.#cidrs.cluster, parsed);
    // The longer prefix decides, as in routing.
    if (cluster >= 0 && cluster >= longestPrefix(this.#cidrs.external, parsed)) return 'container';
    return longestPrefix(this.#cidrs.bridges, parsed) >= 0 ? 'bridge' : 'outside';
  }

  /** Returns a description if an address cannot be a Service's, such as "an address of a node". */
  ownerOf(address: string): string | undefined {
    return specialAddressKind(address) ?? OWNERS[this.locationOf(address)];
  }

  /** Like `ownerOf`, but for a ClusterIP, which hosts may also have on an interface, as with NodeLocal DNSCache. */
  ownerOfClusterIp(address: string): string | undefined {
    if (this.#main.includes(address)) return OWNERS.node;
    return specialAddressKind(address) ?? OWNERS[this.#locationOfRange(address)];
  }

  /** Returns whether an address belongs to a container of this host that is not on the pods' network. */
  isOfOtherNetwork(address: string): boolean {
    const { otherNetworks, bridges } = this.#cidrs;
    return (
      !this.#machines.has(address) && longestPrefix([...otherNetworks, ...bridges], parseCidr(address)) >= 0
    );
  }
}
