/**
 * Computes the "exemptions": the addresses whose packets pass even if a block list (`weir block`) has an entry that
 * contains them. It has no side effects.
 *
 * Lists come from third parties, and many include private ranges. Applied as they are, they could cut the host off from
 * its own network, its cluster or its administrators. There are three kinds of protection:
 * - `sources` always pass: gateways, DNS servers, the cluster's hosts, link-local addresses, and `weir block exempt`.
 * - `subnets` are those of the host's external interfaces. An entry that covers a whole subnet is ignored.
 * - `spared` networks, such as those with a route, are cut out of any entry that contains them.
 * A smaller entry inside a subnet or a spared network still blocks.
 *
 * Example: eth0 has 10.1.0.1/24, the gateway 10.1.0.254 and a route to 10.8.0.0/16. The entry 10.0.0.0/8 covers the
 * subnet, so it is ignored. 10.1.0.128/25 blocks all its addresses except the gateway. 10.8.0.0/15 blocks only
 * 10.9.0.0/16, but the entry 10.8.0.7 blocks that address.
 */
import type { HostView } from '../../network/datapath/index.ts';
import type { Link } from '../../base/kernel/index.ts';
import { Entries } from './entries.ts';
import { ADDRESS_BITS, contains, enclosing, type Prefix, prefixText, tryPrefix } from './prefix.ts';

export interface ClusterView {
  /** The addresses of the other hosts, by name. */
  hosts: ReadonlyMap<string, readonly string[]>;
  /** The address ranges of the cluster's containers. With native routing, their packets arrive on uplinks. */
  ranges: readonly string[];
}

/** Addresses or CIDRs, each with a description for messages, such as "a DNS server of this host". */
export type Needed = readonly (readonly [text: string, what: string])[];

/** The addresses that the host depends on, besides those of its routes and its cluster. */
export interface Needs {
  /** The prefixes that were added with `weir block exempt`. */
  exempt: readonly Prefix[];
  /** Servers that no entry may block, such as DNS servers and members of etcd. */
  servers: Needed;
  /** Networks that are cut out of any entry that contains them. A smaller entry inside one still blocks. */
  networks: Needed;
}

/** The three kinds of exemptions as CIDRs, in the form that is saved for the next boot. */
export interface SavedExemptions {
  sources: readonly string[];
  subnets: readonly string[];
  spared?: readonly string[];
}

/** The minimum prefix length of a spared route. Shorter ones, such as the two /1 of a VPN, act as a default route. */
const SHORTEST_ROUTE = { 4: 8, 6: 7 } as const;
/** A host with more routes is assumed to run BGP, so only its routes to private and reserved ranges are spared. */
const MAX_ROUTES = 1_000;
const RESERVED = [
  ...[
    '0.0.0.0/8',
    '10.0.0.0/8',
    '100.64.0.0/10',
    '127.0.0.0/8',
    '169.254.0.0/16',
    '172.16.0.0/12',
    '192.0.0.0/24',
  ],
  ...['192.0.2.0/24', '192.168.0.0/16', '198.18.0.0/15', '198.51.100.0/24', '203.0.113.0/24', '224.0.0.0/3'],
  ...[
    '::/127',
    '64:ff9b:1::/48',
    '100::/64',
    '2001:db8::/32',
    '3fff::/20',
    'fc00::/7',
    'fe80::/9',
    'ff00::/8',
  ],
].flatMap((text) => [tryPrefix(text)!]);

/** Returns the entries without the private and reserved ranges of IANA. */
export function publicPart(entries: Entries): Entries {
  return entries.without(Entries.of(RESERVED.flatMap((range) => entries.within(range)))).around(RESERVED);
}

/** A prefix with its description for messages. For a subnet, `what` is the name of its interface. */
interface Described {
  prefix: Prefix;
  what: string;
}

function described(text: string, what: string): Described[] {
  const prefix = tryPrefix(text);
  return prefix === undefined ? [] : [{ prefix, what }];
}

/** Link-local and unspecified addresses. Neighbour discovery, DHCP and cloud services need them. */
const OF_THE_LINK = [
  ...['169.254.0.0/16', 'fe80::/10'].flatMap((text) => described(text, 'link-local')),
  ...['0.0.0.0', '::'].flatMap((text) => described(text, 'the source of machines without an address')),
];

/** Returns the destinations of the host's routes through `devices`, which maps interface indexes to names. */
function routedNetworks({ routes }: HostView, devices: ReadonlyMap<number, string>): Described[] {
  const all = routes
    .filter(({ type, ifindex = 0 }) => type === 'unicast' && devices.has(ifindex))
    .filter(({ destination, family }) => Number(destination.split('/')[1]) >= SHORTEST_ROUTE[family])
    .flatMap(({ destination, ifindex = 0 }) =>
      described(destination, `a network behind ${devices.get(ifindex)}`),
    );
  return all.length <= MAX_ROUTES
    ? all
    : all.filter(({ prefix }) => RESERVED.some((range) => contains(range, prefix)));
}

export interface Circumstances {
  cluster: ClusterView;
  needs: Needs;
  /** The exemptions that were saved before the last boot. */
  former?: SavedExemptions | undefined;
}

export class Exemptions {
  /** The source addresses whose packets pass, even if an entry contains them. */
  readonly sources: Entries;
  /** All prefixes that cover a whole connected subnet. An entry for one of them is ignored. */
  readonly covering: Entries;
  readonly #sources: Described[];
  readonly #subnets: Described[];
  readonly #spared: Described[];

  /** `devices` are the host's external interfaces. Subnets and routes of other interfaces are not protected. */
  constructor(host: HostView, devices: readonly Link[], { cluster, needs, former }: Circumstances) {
    const names = new Map(devices.map(({ index, name }) => [index, name]));
    const gateways = new Set(
      host.routes.flatMap(({ gateway, ifindex = 0 }) => (names.has(ifindex) && gateway) || []),
    );
    this.#sources = [
      ...[...cluster.hosts].flatMap(([name, addresses]) =>
        addresses.flatMap((address) => described(address, `host ${name} of the cluster`)),
      ),
      ...[...gateways].flatMap((gateway) => described(gateway, 'a gateway of this host')),
      ...(cluster.hosts.size === 0 ? [] : cluster.ranges).flatMap((range) =>
        described(range, "a range of the cluster's containers"),
      ),
      ...OF_THE_LINK,
      ...needs.exempt.map((prefix) => ({ prefix, what: 'an exemption of weir block exempt' })),
      ...needs.servers.flatMap(([text, what]) => described(text, what)),
      ...(former?.sources ?? []).flatMap((text) => described(text, 'exempt since the last boot')),
    ];
    this.#subnets = host.addresses
      .filter(({ ifindex, scope }) => names.has(ifindex) && scope === 'global')
      .flatMap(({ address, length, ifindex }) => described(`${address}/${length}`, names.get(ifindex) ?? ''))
      .concat((former?.subnets ?? []).flatMap((text) => described(text, 'the last boot')));
    // The filter leaves out the networks that are already protected as a source or as a subnet.
    this.#spared = [
      ...needs.networks.flatMap(([text, what]) => described(text, what)),
      ...routedNetworks(host, names),
      ...(former?.spared ?? []).flatMap((text) => described(text, 'spared since the last boot')),
    ].filter(
      ({ prefix }) =>
        !this.ofSource(prefix) &&
        !this.#subnets.some((subnet) => contains(prefix, subnet.prefix) && prefix[4] === subnet.prefix[4]),
    );
    this.sources = Entries.of(this.#sources.map(({ prefix }) => prefix));
    this.covering = Entries.of(this.#subnets.flatMap(({ prefix }) => enclosing(prefix)));
  }

  get saved(): SavedExemptions {
    const texts = (all: Described[]): string[] =>
      [...new Set(all.map(({ prefix }) => prefixText(prefix)))].sort();
    return { sources: texts(this.#sources), subnets: texts(this.#subnets), spared: texts(this.#spared) };
  }

  /** Returns the entries to enforce: drops those that are exempt or cover a subnet, and cuts out the spared networks. */
  effective(entries: Entries): Entries {
    const exempt = Entries.of(this.#sources.flatMap(({ prefix }) => entries.within(prefix)));
    return entries.without(exempt.union(this.covering)).around(this.#spared.map(({ prefix }) => prefix));
  }

  /** If all of a prefix is exempt, returns why, as in "is link-local". */
  ofSource(prefix: Prefix): string | undefined {
    const found = this.#sources.find((source) => contains(source.prefix, prefix));
    return (
      found && `is ${found.prefix[4] < prefix[4] && !OF_THE_LINK.includes(found) ? 'in ' : ''}${found.what}`
    );
  }

  /** If an entry has no effect, returns why, as in "covers the subnet 10.0.0.0/24 of eth0". */
  ofEntry(entry: Prefix): string | undefined {
    const subnet = this.#subnets.find(({ prefix }) => contains(entry, prefix));
    if (subnet) return `covers the subnet ${prefixText(subnet.prefix)} of ${subnet.what}`;
    const spared = this.#sparing(entry, entry);
    return spared ? `is ${spared.what}` : this.ofSource(entry);
  }

  /** Returns a sentence that says why `entry` does not block `part`, a prefix inside it. Undefined if it blocks it. */
  reasonFor(entry: Prefix, part: Prefix): string | undefined {
    const [exemptReason, spared] = [this.ofSource(part), this.#sparing(entry, part)];
    if (exemptReason !== undefined) return `${prefixText(part)} ${exemptReason}`;
    if (this.covering.until(entry) > 0) return `${prefixText(entry)} ${this.ofEntry(entry)}`;
    return spared && `${prefixText(entry)} spares ${prefixText(spared.prefix)}, ${spared.what}`;
  }

  /** Returns a line for each address and network that these entries contain, but do not block. */
  warnings(entries: Entries): string[] {
    const isListed = (outer: Prefix): boolean => entries.until(outer) > 0;
    const isWide = (outer: Prefix): boolean => outer[4] < ADDRESS_BITS && isListed(outer);
    const lines = [
      ...this.#sources.filter(
        (source) => !OF_THE_LINK.includes(source) && enclosing(source.prefix).some(isListed),
      ),
      ...this.#spared.filter(({ prefix }) => enclosing(prefix).some(isWide)),
    ].map(({ prefix, what }) => `${prefixText(prefix)} is ${what}, and is not blocked`);
    return [...new Set(lines)];
  }

  /** Returns the spared network that is inside `entry` and contains `part`. A single address spares nothing. */
  #sparing(entry: Prefix, part: Prefix): Described | undefined {
    if (entry[4] === ADDRESS_BITS) return undefined;
    return this.#spared.find(({ prefix }) => contains(entry, prefix) && contains(prefix, part));
  }
}
