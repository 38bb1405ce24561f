/**
 * Implements the field `authentication` of policy rules. With `mode: required`, a connection is allowed only if its
 * peer is authenticated: it is on the same host, or the path to its host is encrypted. This file adds these
 * requirements to the policy map entries of the subject.
 *
 * Several items with an `authentication` mode can match one connection. The item with the narrowest ports decides, then
 * the one with the narrowest peers, then the strictest. Items without a mode are ignored, so they never lift a
 * requirement. To make the comparison cheap for the datapath, this order is encoded in one number for each item, its
 * "claim": the highest claim decides.
 *
 * For example, `required` for all peers on all ports has the claim 2, and `disabled` for selected peers on TCP port 8080
 * has the claim 213. So these peers need no authentication on port 8080, but they do on all other ports.
 */
import type { AuthenticationMode } from '../rule.ts';
import type { CompiledItem, CompiledRule, PeerSpec } from './compiled-policy.ts';
import {
  byPeer,
  type Direction,
  entryCovers,
  PEER_ANY,
  PEER_WORLD,
  type PolicyEntry,
  type PortSet,
  portPrefixLength,
} from './entry.ts';

/** The modes, indexed by the two lowest bits of a claim. Same as in bpf/lib/policy/policy.h. */
const MODES = [undefined, 'disabled', 'required', 'test-always-fail'] as const;
/** The number of results of `peerNarrowness`. */
const NARROWNESS_LEVELS = 3;

/** What this file needs of `SubjectPolicy`. */
interface Subject {
  rules: readonly CompiledRule[];
  peersOf(direction: Direction, item: CompiledItem, rule: CompiledRule): Set<number>;
}

/** The claim of an item for one peer or class, and one set of ports. */
interface Claim extends PortSet {
  peer: number;
  authentication: number;
  rule: number;
}

export function claimMode(claim: number): AuthenticationMode | undefined {
  return MODES[claim % MODES.length];
}

/** Returns the mode of a claim, unless it requires nothing. */
export function claimRequirement(claim = 0): Exclude<AuthenticationMode, 'disabled'> | undefined {
  const mode = claimMode(claim);
  return mode === 'disabled' ? undefined : mode;
}

/** Whether a peer satisfies a claim. */
export function satisfies(claim: number | undefined, isAuthenticated: boolean): boolean {
  const mode = claimRequirement(claim);
  return mode === undefined || (mode === 'required' && isAuthenticated);
}

/** Returns the highest claim; the first of equal ones. */
export function highest<T extends { authentication?: number }>(claims: readonly T[]): T | undefined {
  let best: T | undefined;
  for (const each of claims) if ((each.authentication ?? 0) > (best?.authentication ?? 0)) best = each;
  return best;
}

/** Returns 0 for all peers, 1 for a whole network, the cluster or the world, and 2 for selected peers. */
function peerNarrowness({ ids, allOnNetwork, allEndpoints, ranges }: PeerSpec): number {
  if (ids.includes(PEER_ANY)) return 0;
  const isWorld = ids.includes(PEER_WORLD) || ranges.some(({ cidr }) => cidr.endsWith('/0'));
  return allOnNetwork || allEndpoints || isWorld ? 1 : 2;
}

/** Returns the claims of a subject's items. */
export function listClaims(direction: Direction, subject: Subject): Claim[] {
  return subject.rules.flatMap((rule) =>
    rule.authenticated[direction].flatMap((item) => {
      const mode = MODES.indexOf(item.authentication);
      const rank = (ports: PortSet): number =>
        (ports.protocol === 0 ? 0 : 1 + ports.portBits) * NARROWNESS_LEVELS + peerNarrowness(item.peers);
      return [...subject.peersOf(direction, item, rule)].flatMap((peer) =>
        item.ports.map((ports) => {
          return { ...ports, peer, rule: rule.number, authentication: rank(ports) * MODES.length + mode };
        }),
      );
    }),
  );
}

/**
 * Adds the claims of a subject to its entries, so that the longest match for a peer has the highest claim for it. No
 * verdict changes: where a claim needs a new entry, that entry copies the longest match, or allows no connection.
 */
export function withAuthentication(
  entries: PolicyEntry[],
  direction: Direction,
  subject: Subject,
): PolicyEntry[] {
  const claims = byPeer(listClaims(direction, subject));
  if (claims.size === 0) return entries;
  const present = byPeer(entries);
  for (const [peer, peerClaims] of claims) {
    const group = present.get(peer) ?? [];
    for (const claim of peerClaims) addEntryAt(group, claim, direction);
    present.set(
      peer,
      group.map((entry) => withClaim(entry, peerClaims)),
    );
  }
  return [...present.values()].flat();
}

/**
 * Adds an entry with exactly the claim's ports, unless one exists or a deny covers them. If no entry covers them, the new
 * one has `only: 0`: it carries the claim, but allows no connection.
 */
function addEntryAt(group: PolicyEntry[], claim: Claim, direction: Direction): void {
  const { peer, protocol, port, portBits, rule } = claim;
  const [longest] = group
    .filter((entry) => entryCovers(entry, claim))
    .toSorted((a, b) => portPrefixLength(b) - portPrefixLength(a));
  if (longest !== undefined && (longest.verdict === 'deny' || entryCovers(claim, longest))) return;
  group.push({
    ...(longest ?? { direction, peer, verdict: 'allow', only: 0, rule }),
    protocol,
    port,
    portBits,
  });
}

/**
 * Gives an entry the highest claim that covers it. If that claim requires authentication, the entry gets the number of
 * the requiring rule, which also allows the connection.
 */
function withClaim(entry: PolicyEntry, claims: readonly Claim[]): PolicyEntry {
  const claim = highest(claims.filter((each) => entryCovers(each, entry)));
  if (claim === undefined || entry.verdict === 'deny') return entry;
  const { authentication, rule } = claim;
  return { ...entry, authentication, ...(claimRequirement(authentication) !== undefined && { rule }) };
}
