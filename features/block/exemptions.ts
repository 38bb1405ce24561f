/** What no list blocks, because the host would lose its own network or its cluster. Pure. */
import type { HostView } from '../../network/datapath/index.ts';
import type { Link } from '../../base/kernel/index.ts';
import { Entries } from './entries.ts';
import { contains, enclosing, type Prefix, prefixText, tryPrefix } from './prefix.ts';

export interface ClusterView {
  /** The addresses of the other hosts, by name. */
  hosts: ReadonlyMap<string, readonly string[]>;
  /** Ranges of containers. With native routing, their packets arrive on uplinks. */
  ranges: readonly string[];
}

/** Exemptions as CIDRs. */
export interface SavedExemptions {
  sources: readonly string[];
  subnets: readonly string[];
}

interface Described {
  prefix: Prefix;
  what: string;
}

function described(text: string, what: string): Described[] {
  const prefix = tryPrefix(text);
  return prefix === undefined ? [] : [{ prefix, what }];
}

/** Neighbour discovery, DHCP and the services of clouds use these. */
const OF_THE_LINK = [
  ...['169.254.0.0/16', 'fe80::/10'].flatMap((text) => described(text, 'link-local')),
  ...['0.0.0.0', '::'].flatMap((text) => described(text, 'the source of machines without an address')),
];

export class Exemptions {
  /** Packets of these sources pass, whichever entry contains them. */
  readonly sources: Entries;
  /** Entries for these prefixes have no effect: each covers a connected subnet. */
  readonly covering: Entries;
  readonly #sources: Described[];
  readonly #subnets: Described[];

  /** `devices` lead outside. */
  constructor(host: HostView, devices: readonly Link[], cluster: ClusterView, former?: SavedExemptions) {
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
      ...(former?.sources ?? []).flatMap((text) => described(text, 'exempt since the last boot')),
    ];
    this.#subnets = host.addresses
      .filter(({ ifindex, scope }) => names.has(ifindex) && scope === 'global')
      .flatMap(({ address, length, ifindex }) => described(`${address}/${length}`, names.get(ifindex) ?? ''))
      .concat((former?.subnets ?? []).flatMap((text) => described(text, 'the last boot')));
    this.sources = Entries.of(this.#sources.map(({ prefix }) => prefix));
    this.covering = Entries.of(this.#subnets.flatMap(({ prefix }) => enclosing(prefix)));
  }

  get saved(): SavedExemptions {
    const texts = (all: Described[]): string[] =>
      [...new Set(all.map(({ prefix }) => prefixText(prefix)))].sort();
    return { sources: texts(this.#sources), subnets: texts(this.#subnets) };
  }

  /** Returns the entries that have an effect. */
  effective(entries: Entries): Entries {
    const exempt = Entries.of(this.#sources.flatMap(({ prefix }) => entries.within(prefix)));
    return entries.without(exempt.union(this.covering));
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
    return subnet ? `covers the subnet ${prefixText(subnet.prefix)} of ${subnet.what}` : this.ofSource(entry);
  }

  /** Returns a line for each host and gateway that these entries contain. */
  warnings(entries: Entries): string[] {
    return this.#sources
      .filter((source) => !OF_THE_LINK.includes(source))
      .filter(({ prefix }) => enclosing(prefix).some((outer) => entries.until(outer) > 0))
      .map(({ prefix, what }) => `${prefixText(prefix)} is ${what}, and is not blocked`);
  }
}
