/** Lists the grants in the rules of a subject, and builds their table. name-grants.ts explains what a grant is. */
import { parseCidr, TCP } from '../../base/core/index.ts';
import { hasRequest } from '../requests/denials.ts';
import { secretNames, secretTarget } from '../secret-target.ts';
import type { CompiledItem, CompiledRule, PeerSpec } from './compiled-policy.ts';
import { PUBLIC_NAMES } from './dns-name.ts';
import { entryCovers, type PortSet } from './entry.ts';
import type { Grants, GrantTable } from './name-grants.ts';
import { nestedRanges } from './nested-ranges.ts';

export interface Grant {
  /** Describes the grant without its names and its rule's number, so that most edits of the rules leave it the same. */
  key: string;
  peers: Pick<PeerSpec, 'names' | 'ranges' | 'isOnlyPublic'>[];
  ports: readonly PortSet[];
  /** The ports on which it has L7 rules. */
  proxied: readonly PortSet[];
  /** The ports on which it intercepts TLS. */
  intercepting: readonly PortSet[];
  /** Whether it denies single requests, for which the proxy intercepts only its own names. */
  deniesRequests?: boolean;
}

/** Returns the grants in the effective rules of a subject. Bit N of a set of grants stands for element N. */
export function listGrants(rules: readonly CompiledRule[]): Grant[] {
  const isIntercepted = overlapTest([
    ...rules.flatMap(({ items }) => items.egress.flatMap(interceptingPorts)),
    ...rules.flatMap(secretGrants).flatMap(({ ports }) => ports),
  ]);
  const counts = new Map<string, number>();
  return rules
    .flatMap((rule) => [
      ...itemGrants(rule, isIntercepted),
      ...authenticationGrants(rule),
      ...secretGrants(rule),
    ])
    .map((grant) => {
      const count = counts.get(grant.key) ?? 0;
      counts.set(grant.key, count + 1);
      return { ...grant, key: `${count} ${grant.key}` };
    });
}

/** Returns the set of the grants that pass a test. */
export function grantsWhere(grants: readonly Grant[], test: (grant: Grant) => boolean): Grants {
  return grants.reduce((sum, grant, at) => (test(grant) ? sum | (1n << BigInt(at)) : sum), 0n);
}

export function grantTable(grants: readonly Grant[]): GrantTable {
  const peers = grants.flatMap((grant, at) => grant.peers.map((each) => [each, 1n << BigInt(at)] as const));
  const onlyPublic = grantsWhere(grants, (grant) => grant.peers.some(({ isOnlyPublic }) => isOnlyPublic));
  const selectors = new Map<string, Grants>(onlyPublic === 0n ? [] : [[PUBLIC_NAMES, 0n]]);
  const cidrs = new Set(
    peers.flatMap(([{ ranges }]) => ranges.flatMap((each) => [each.cidr, ...each.except])),
  );
  const nested = nestedRanges(Array.from(cidrs, parseCidr));
  const inside = (cidr: string): readonly string[] => nested.get(cidr) ?? [];
  const ranges = new Map(Array.from(cidrs, (cidr) => [cidr, 0n]));
  for (const [spec, bit] of peers) {
    for (const name of spec.names) selectors.set(name, (selectors.get(name) ?? 0n) | bit);
    for (const { cidr, except } of spec.ranges) {
      const excluded = new Set(except.flatMap(inside));
      for (const each of inside(cidr)) if (!excluded.has(each)) ranges.set(each, ranges.get(each)! | bit);
    }
  }
  const isIntercepted = overlapTest(grants.flatMap((each) => each.intercepting));
  return {
    selectors,
    ranges,
    onlyPublic,
    intercepted: grantsWhere(
      grants,
      ({ ports, deniesRequests = false }) => deniesRequests || isIntercepted(ports),
    ),
    interceptsAll: grants.some(
      (grant) =>
        grant.deniesRequests === true && grant.peers.some(({ names }) => names.includes(PUBLIC_NAMES)),
    ),
  };
}

type PortTest = (ports: readonly PortSet[]) => boolean;

/** Returns a test of whether ports overlap one of these sets of TCP ports. */
function overlapTest(sets: readonly PortSet[]): PortTest {
  const distinct = [...new Map(sets.map((set) => [`${set.port}/${set.portBits}`, set])).values()];
  return (ports) =>
    ports.some((one) => distinct.some((set) => entryCovers(one, set) || entryCovers(set, one)));
}

function interceptingPorts({ portRules = [] }: CompiledItem): PortSet[] {
  return portRules.flatMap(({ ports, requests }) => (requests?.intercepted ? ports : []));
}

function deniesRequests({ denies }: CompiledRule['rule']): boolean {
  return denies !== undefined && hasRequest(denies.site);
}

function itemGrants({ rule, items }: CompiledRule, isIntercepted: PortTest): Grant[] {
  // The built-in rules deny only addresses that no answer allows.
  if (rule.isDefault === true) return [];
  const grants: Grant[] = [];
  const merged = new Map<string, Grant>();
  for (const item of items.egress) {
    const { verdict, peers, ports, portRules = [] } = item;
    if (peers.names.length + peers.ranges.length === 0) continue;
    const kind = [rule.layer, verdict, peers.isOnlyPublic, portRules.length];
    const key = [
      ...kind,
      ...ports.map((set) => (set.protocol << 21) | (set.portBits << 16) | set.port),
    ].join();
    // On a port with interception, even an item without L7 rules gives the proxy its own names (requests/combine.ts).
    const isPlain =
      !isIntercepted(ports) && portRules.length === 0 && item.dns === undefined && rule.denies === undefined;
    const equal = isPlain ? merged.get(key) : undefined;
    if (equal !== undefined) {
      equal.peers.push(peers);
      continue;
    }
    const withRules = portRules.flatMap((each) => (each.requests === undefined ? [] : each.ports));
    const grant = {
      key,
      peers: [peers],
      ports,
      proxied: rule.denies === undefined ? withRules : ports.slice(0, 1),
      intercepting: interceptingPorts(item),
      deniesRequests: deniesRequests(rule),
    };
    grants.push(grant);
    if (isPlain) merged.set(key, grant);
  }
  return grants;
}

/** An item's mode of authentication stays in force if its rule is rewritten without the item (effective-rules.ts). */
function authenticationGrants({ authenticated }: CompiledRule): Grant[] {
  return authenticated.egress
    .filter(({ peers }) => peers.names.length + peers.ranges.length > 0)
    .map(({ peers, ports }) => ({
      key: 'authentication',
      peers: [peers],
      ports,
      proxied: [],
      intercepting: [],
    }));
}

function secretGrants({ rule: { secret } }: CompiledRule): Grant[] {
  const numbers = new Set(secret?.names.map((text) => secretTarget(text).port));
  return Array.from(numbers, (port) => {
    const ports = [{ protocol: TCP, port, portBits: 16 }];
    const peers = [{ names: secretNames(secret?.names, port), ranges: [] }];
    return { key: `secret ${secret?.name} ${port}`, peers, ports, proxied: ports, intercepting: ports };
  });
}
