/**
 * Makes rules with DNS names apply to the external addresses to which these names have resolved.
 *
 * The kernel decides in two steps: one BPF map, the ipcache, gives an address its identity, and the policy map has the
 * verdicts for each identity. A `Peer` is such an identity with its labels. One name can have thousands of addresses,
 * and an identity for each would fill the policy map.
 *
 * So addresses that the rules treat alike share an identity: those that match the same name patterns and lie in the
 * same address range of the policy. A new address then usually needs one write to the ipcache, and none to the policy
 * map. A change has two steps: `plan` or `planName` computes the identities, and once the caller has written their
 * policy entries, `apply` or `extend` writes the addresses to the ipcache.
 *
 * For example, if the only rule allows `*.example.com`, the addresses of `a.example.com` and `b.example.com` share one
 * identity. If another rule names `a.example.com`, its addresses get a second one.
 */
import { type Cidr, cidrContains, parseCidr } from '../../../base/core/index.ts';
import type { CidrIdentities } from '../../../base/identity/index.ts';
import {
  type CompiledPolicy,
  finalAddress,
  METADATA,
  type Peer,
  selectorsAt,
  siteRanges,
} from '../../../policy/index.ts';
import type { Ipcache } from './ipcache.ts';

/**
 * The ranges that a DNS answer can never allow: this host, multicast, link-local addresses and cloud metadata services.
 * Addresses of containers are excluded separately, because they have identities of their own.
 */
const NEVER = [
  '0.0.0.0/8',
  '127.0.0.0/8',
  '169.254.0.0/16',
  '224.0.0.0/3',
  '::/127',
  'fe80::/10',
  'ff00::/8',
  ...METADATA,
].map(parseCidr);

/** The maximum number of names that an event lists for an address. An address of a CDN can have thousands. */
const MAX_SHOWN = 10;

/** The peer that each address belongs to, under one policy. */
export type NamedPeers = ReadonlyMap<string, Peer>;

/**
 * What the addresses with one identity have in common: the name patterns that match them (`selectors`), and the
 * smallest address range of the policy that contains them (`within`).
 */
type Group = NonNullable<Peer['named']>;

export class NamedAddresses {
  readonly #ipcache: Ipcache;
  readonly #identities: CidrIdentities;
  /** Names by address. */
  readonly #names = new Map<string, Set<string>>();
  /** The peers in force, by identity. */
  #peers = new Map<number, Peer>();
  /** Whether the ipcache still has the identities of an earlier process. */
  #isInherited = true;
  /** The site's own IPv6 ranges, to which `*` does not apply. */
  #site: readonly Cidr[] = [];
  #assignedSite = '';

  constructor(ipcache: Ipcache, identities: CidrIdentities) {
    this.#ipcache = ipcache;
    this.#identities = identities;
  }

  /** Follows the host's addresses. If the site has other ranges now, it calls `assign`, which applies a new plan. */
  updateSite(assign: () => void): void {
    const site = siteRanges(this.#ipcache.sources.host);
    const key = site.map(({ text }) => text).join();
    if (key === this.#assignedSite) return;
    this.#site = site;
    assign();
    this.#assignedSite = key;
  }

  /** The peers in force, by identity. */
  get peers(): ReadonlyMap<number, Peer> {
    return this.#peers;
  }

  /** Returns the first names that have resolved to an address, ten at most. */
  namesOf(address: string): readonly string[] {
    const names: string[] = [];
    for (const name of this.#names.get(address) ?? []) if (names.push(name) === MAX_SHOWN) break;
    return names;
  }

  /**
   * Records that a name has resolved to these addresses. Returns those that are external and did not have the name yet.
   */
  add(name: string, addresses: readonly string[]): string[] {
    const { cluster, host, nodes } = this.#ipcache.sources;
    const hostAddresses = new Set([...host, ...nodes.map(({ address }) => address)]);
    const ranges = [...NEVER, ...cluster.map(parseCidr)];
    const isExternal = (address: string): boolean => {
      const cidr = parseCidr(finalAddress(address));
      return !hostAddresses.has(cidr.address) && !ranges.some((range) => cidrContains(range, cidr));
    };
    const added = addresses.filter(
      (address) => this.#names.get(address)?.has(name) !== true && isExternal(address),
    );
    for (const address of added) this.#names.set(address, (this.#names.get(address) ?? new Set()).add(name));
    return added;
  }

  /** Removes a name from an address. In force with the next `apply`. Idempotent. */
  remove(name: string, address: string): void {
    const names = this.#names.get(address);
    if (names?.delete(name) === true && names.size === 0) this.#names.delete(address);
  }

  /** Returns the peers of all addresses under a policy that may not be in force yet. */
  plan(policy: CompiledPolicy): NamedPeers {
    const groups = nameGroups(policy, this.#names.keys(), this.#site, (address) =>
      [...(this.#names.get(address) ?? [])].flatMap((name) => policy.names.selecting(name)),
    );
    if (this.#isInherited) this.#inherit(groups);
    this.#isInherited = false;
    return this.#plan(groups);
  }

  /**
   * Returns the peers of addresses that have just got another name, under the policy in force. The cost does not depend
   * on how many names they already have.
   */
  planName(policy: CompiledPolicy, name: string, addresses: readonly string[]): NamedPeers {
    const selecting = policy.names.selecting(name);
    const groups = nameGroups(policy, addresses, this.#site, (address) => {
      const { named } = this.#peers.get(this.#ipcache.identityOf(address)) ?? {};
      return [...(named?.selectors ?? []), ...selecting];
    });
    return this.#plan(groups);
  }

  /**
   * Returns, for each new identity, the identities that its addresses have now, so that open connections can keep their
   * L7 rules (renumber.ts). An address that has no identity yet contributes the new identity itself.
   */
  formerPeers(planned: NamedPeers): Map<number, Set<number>> {
    const former = new Map<number, Set<number>>();
    for (const [address, { id }] of planned) {
      if (this.#peers.has(id)) continue;
      const { id: before = id } = this.#peers.get(this.#ipcache.identityOf(address)) ?? {};
      former.set(id, (former.get(id) ?? new Set<number>()).add(before));
    }
    return former;
  }

  /** Writes additional addresses to the ipcache. The policy entries for their peers must already exist. */
  extend(planned: NamedPeers): void {
    for (const peer of planned.values()) this.#peers.set(peer.id, peer);
    this.#ipcache.addNamed(planned);
  }

  /**
   * Replaces all addresses in the ipcache by `planned`. The policy entries for their peers must already exist. Returns
   * the identities that are no longer used.
   */
  apply(planned: NamedPeers): number[] {
    const former = this.#peers;
    this.#peers = new Map();
    this.extend(planned);
    this.#ipcache.removeNamed([...this.#ipcache.named].filter((address) => !planned.has(address)));
    return [...former.keys()].filter((id) => !this.#peers.has(id));
  }

  #plan(groups: ReadonlyMap<string, Group>): NamedPeers {
    const peerOf = (named: Group): Peer => ({
      id: this.#identities.ofGroup(groupKey(named)),
      labels: named.selectors.map((selector) => `fqdn:${selector}`),
      named,
    });
    return new Map(Array.from(groups, ([address, group]) => [address, peerOf(group)]));
  }

  /**
   * After a restart of weir, keeps each identity in the ipcache whose addresses still form one group. With another
   * identity, these addresses would get other numbers for their L7 rules, which resets their connections.
   */
  #inherit(groups: ReadonlyMap<string, Group>): void {
    // An identity gets undefined here if its addresses now belong to different groups, or to none.
    const keys = new Map<number, string | undefined>();
    for (const address of this.#ipcache.named) {
      const [id, group] = [this.#ipcache.identityOf(address), groups.get(address)];
      const key = group && groupKey(group);
      keys.set(id, keys.has(id) && keys.get(id) !== key ? undefined : key);
    }
    for (const [id, key] of keys) if (key !== undefined) this.#identities.restoreGroup(key, id);
  }
}

function groupKey({ selectors, within }: Group): string {
  return JSON.stringify([selectors, within]);
}

/** Returns the group of each address that a rule selects by name. */
function nameGroups(
  policy: CompiledPolicy,
  addresses: Iterable<string>,
  site: readonly Cidr[],
  selectorsOf: (address: string) => string[],
): Map<string, Group> {
  const ranges = policy.cidrs.map(parseCidr).toSorted((a, b) => b.length - a.length);
  const groups = new Map<string, Group>();
  for (const address of addresses) {
    const selectors = selectorsAt(address, [...new Set(selectorsOf(address))], site).toSorted();
    if (selectors.length === 0) continue;
    const cidr = parseCidr(address);
    groups.set(address, { selectors, within: ranges.find((range) => cidrContains(range, cidr))?.text });
  }
  return groups;
}
