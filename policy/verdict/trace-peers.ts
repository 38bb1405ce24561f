/**
 * Turns the source and destination of `weir policy trace`, which are given as labels, into peers with identities. A
 * trace is a simulation, and sends no packet. The containers need not exist, so their identities are invented: 256 and
 * 257 for containers, 0x100_0001 for a CIDR, and 0x100_0002 for DNS names. Each number only has to lie in the range for
 * its kind of peer. Numbers below 256 are reserved identities, such as the host's.
 */
import {
  type Cidr,
  cidrContains,
  labelWithoutCredentials,
  parseCidr,
  UserError,
} from '../../base/core/index.ts';
import {
  labelledCluster,
  formatLabel,
  type Label,
  meshIdentity,
  networkLabel,
  parseLabel,
  RESERVED,
  type ReservedName,
} from '../../base/identity/index.ts';
import { suggest } from '../nearest-name.ts';
import { canonicalName } from '../parse/names.ts';
import type { CompiledPolicy } from '../resolve/compiled-policy.ts';
import type { Peer, PolicyContext } from '../resolve/isolation.ts';
import { LabelIndex } from '../resolve/label-index.ts';
import { selectorsAt, siteRanges } from '../resolve/public-address.ts';

/** CIDRs that `reserved:world…` stands for, if the policy has an identity for them. */
const WORLD_CIDRS: Partial<Record<ReservedName, string>> = {
  world: '0.0.0.0/0',
  'world-ipv4': '0.0.0.0/0',
  'world-ipv6': '::/0',
};
/** Network for both sides if neither names one. Docker does not allow this name, so it cannot collide. */
const COMMON_NETWORK = '(common)';

export const WORLD: Peer = { id: RESERVED.world, labels: ['reserved:world'] };

export interface TracePeers {
  source: Peer;
  destination: Peer;
  context: PolicyContext;
}

/**
 * Returns source and destination of a trace. A side without a network is on the networks of the other side; if neither
 * has one, both are on the same network. A network that does not exist gets a group of its own, and counts as a mesh
 * network. Throws UserError TRACE_INVALID.
 */
export function resolveTracePeers(
  policy: CompiledPolicy,
  labels: { source: readonly string[]; destination: readonly string[] },
  context: PolicyContext,
): TracePeers {
  const site = siteRanges(context.hostAddresses?.() ?? []);
  const source = toPeer(policy, labels.source, 256, site);
  const destination = toPeer(policy, labels.destination, 257, site);
  if ([source, destination].every((peer) => labelledCluster(peer.labels) !== undefined))
    throw bothElsewhere();
  const names = [LabelIndex.of(source.labels).networks, LabelIndex.of(destination.labels).networks];
  const common = names.every((networks) => networks.size === 0) ? [COMMON_NETWORK] : [];
  const networks = [...new Set([...(names[0] ?? []), ...(names[1] ?? []), ...common])];
  const extended: PolicyContext = {
    ...context,
    // Group 0 means that the network does not exist. A negative number cannot collide with a real group.
    groupOf: (network) => context.groupOf(network) || -1 - networks.indexOf(network),
    isMesh: (network) => context.groupOf(network) === 0 || context.isMesh?.(network) === true,
  };
  return {
    source: onNetworks(source, networks),
    destination: onNetworks(destination, networks),
    context: extended,
  };
}

/** Puts a container without a network on these networks. Other peers are returned unchanged. */
function onNetworks(peer: Peer, networks: string[]): Peer {
  if (peer.id < 256 || peer.cidr !== undefined || LabelIndex.of(peer.labels).networks.size > 0) return peer;
  return { ...peer, labels: [...peer.labels, ...networks.map(networkLabel)] };
}

function toPeer(policy: CompiledPolicy, texts: readonly string[], id: number, site: readonly Cidr[]): Peer {
  const labels = texts.map((text) => parseLabel(text, 'container'));
  const reserved = labels.find(({ source }) => ['reserved', 'cidr', 'fqdn'].includes(source));
  const combined = otherHostPeer(policy, labels) ?? namedPeer(policy, labels, site);
  if (combined !== undefined) return combined;
  if (reserved !== undefined && labels.length > 1) {
    throw invalid(`${formatLabel(reserved)} cannot be combined with other labels`, 'use it alone');
  }
  if (reserved?.source === 'reserved') return reservedPeer(policy, reserved.key);
  if (reserved?.source === 'cidr') return externalPeer(policy, reserved.key);
  // Labels without a source are container labels.
  const own = labels.map((label) =>
    /^(any|unspec)$/.test(label.source) ? { ...label, source: 'container' } : label,
  );
  const all = [...new Set(own.map(formatLabel))].toSorted();
  return { id: labelledCluster(all) === undefined ? id : meshIdentity(1, id), labels: all };
}

function reservedPeer(policy: CompiledPolicy, name: string): Peer {
  const id = new Map(Object.entries(RESERVED)).get(name);
  if (id === undefined) throw invalid(`unknown label reserved:${name}`, suggest(name, Object.keys(RESERVED)));
  const range = WORLD_CIDRS[name as ReservedName];
  if (range !== undefined && policy.cidrs.includes(range)) return externalPeer(policy, range);
  return { id, labels: [`reserved:${name}`] };
}

/** Returns the identity of the longest matching CIDR in the policy, else the world. */
export function externalPeer(policy: CompiledPolicy, text: string): Peer {
  const cidr = parseCidr(text);
  const enclosing = policy.cidrs.map(parseCidr).filter((range) => cidrContains(range, cidr));
  const longest = enclosing.toSorted((a, b) => b.length - a.length)[0];
  if (longest === undefined) return WORLD;
  return { id: 0x100_0001, labels: [`cidr:${longest.text}`], cidr: longest.text };
}

/** Returns another host if the labels are `reserved:remote-node` and its address. CIDRs in the policy match it, too. */
function otherHostPeer(
  policy: CompiledPolicy,
  [first, second, ...others]: readonly Label[],
): Peer | undefined {
  if (first?.key !== 'remote-node' || second?.source !== 'cidr' || others.length > 0) return undefined;
  const { id, cidr } = externalPeer(policy, second.key);
  const host = { id: RESERVED['remote-node'], labels: ['reserved:remote-node'] };
  return cidr === undefined ? host : { ...host, cidr, range: id };
}

/** Returns the peer for DNS names, perhaps with their address; undefined for other labels. */
function namedPeer(
  policy: CompiledPolicy,
  labels: readonly Label[],
  site: readonly Cidr[],
): Peer | undefined {
  const names = labels.filter(({ source }) => source === 'fqdn').map(({ key }) => canonicalName(key));
  const address = labels.find(({ source }) => source === 'cidr');
  if (names.length === 0 || labels.length > names.length + (address ? 1 : 0)) return undefined;
  const selectors = names.flatMap((name) => policy.names.selecting(name));
  return {
    id: 0x100_0002,
    labels: names.map((name) => `fqdn:${name}`),
    named: {
      selectors: address ? selectorsAt(parseCidr(address.key).address, selectors, site) : selectors,
      within: address && externalPeer(policy, address.key).cidr,
    },
  };
}

export function bothElsewhere(): UserError {
  return invalid('both ends are in other clusters', 'trace it in one of them');
}

/**
 * @error TRACE_INVALID The source, destination or request that you have given to `weir policy trace` is invalid, for
 * example an unknown `reserved:` label. The message says what to write instead.
 */
function invalid(problem: string, hint: string): UserError {
  return new UserError('TRACE_INVALID', `trace: ${problem}`, { hint });
}

export function formatLabels(labels: readonly string[]): string {
  return `[${labels.map(labelWithoutCredentials).join(' ')}]`;
}
