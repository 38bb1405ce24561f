/**
 * Builds the nftables rules that spread the clients of a service's published port over its containers, with DNAT. The
 * same building blocks serve ports of the host, ports on floating addresses (which move between hosts), and Kubernetes'
 * node ports. Pure functions.
 *
 * A hash of the client selects the backend. A few backends get a rule each. A map is used where all hosts must choose
 * the same backend, or where there are many ports.
 *
 * Affinity means that a client keeps its backend for some time; names with "keeping" and "kept" refer to it. Each
 * backend then has an nftables set with the addresses of its clients, which expire unless they are renewed.
 */
import { createHash } from 'node:crypto';
import { type Family, ipFamily, parseCidr } from '../../../base/core/index.ts';
import { nft, type NftChain, type NftSet } from '../../../base/kernel/index.ts';
import type { Frontend, Target } from '../service/frontend.ts';
import { isWildcard } from '../service/port-table.ts';

function matchPort({ protocol, port }: Pick<Frontend, 'protocol' | 'port'>): nft.Rule {
  return [nft.protocol(protocol), nft.ports(nft.PORT, { first: port, last: port })];
}

/** Returns the conditions for packets to a frontend. */
export function matchFrontend(frontend: Frontend): nft.Rule {
  const { address } = frontend;
  return [isWildcard(address) ? [] : nft.within(nft.DESTINATION, parseCidr(address)), ...matchPort(frontend)];
}

/**
 * Returns a unique name for a frontend, for use in names of chains and sets. The `nft` command cannot read colons in
 * names.
 */
export function frontendName({ address, protocol, port }: Frontend): string {
  return `${protocol}-${port}${isWildcard(address) ? '' : `-${address.replaceAll(':', '_')}`}`;
}

/** Returns the set of the clients that have affinity to a backend. The set is deleted with its backend. */
function clientSet(service: Frontend, target: Target): NftSet {
  const hash = createHash('sha256').update(`${target.address} ${target.port}`).digest('hex');
  const key = [nft.SOURCE[ipFamily(service.address)]];
  return { name: `clients-${frontendName(service)}-${hash.slice(0, 12)}`, key };
}

/** Returns the backends that need a set of clients: all if the frontend has affinity, otherwise none. */
function affinityTargets({ targets, affinitySeconds }: Frontend): readonly Target[] {
  return affinitySeconds ? targets : [];
}

export function clientSets(service: Frontend): NftSet[] {
  return affinityTargets(service).map((target) => clientSet(service, target));
}

/** Returns the rules that send clients with affinity to their backend. */
export function keptRules(service: Frontend): nft.Rule[] {
  return affinityTargets(service).map((target) => [
    nft.protocol(service.protocol),
    nft.inSet(clientSet(service, target)),
    nft.dnat(target),
  ]);
}

/** Returns the rules that renew the affinity of clients. */
export function affinityRules(service: Frontend): nft.Rule[] {
  const { protocol, affinitySeconds = 0 } = service;
  return affinityTargets(service).map((target) => [
    nft.within(nft.DESTINATION, parseCidr(target.address)),
    ...matchPort({ protocol, port: target.port }),
    nft.remember(clientSet(service, target), affinitySeconds),
  ]);
}

/** Returns the fields whose hash selects a backend: the client's address and port, or with affinity only its address. */
export function clientFields({ address, affinitySeconds }: Frontend): nft.Field[] {
  const client = nft.SOURCE[ipFamily(address)];
  return affinitySeconds ? [client] : [client, nft.SOURCE_PORT];
}

/** Returns each target with the condition that selects it. The conditions must be tried in this order. */
function weightedChoices(
  { targets, protocol }: Frontend,
  fields: readonly nft.Field[],
): [Target, nft.Rule][] {
  const total = targets.reduce((sum, { weight }) => sum + weight, 0);
  let cumulativeWeight = 0;
  return targets.map((target) => {
    cumulativeWeight += target.weight;
    return [
      target,
      [nft.protocol(protocol), cumulativeWeight < total ? nft.hashed(fields, cumulativeWeight, total) : []],
    ];
  });
}

/**
 * Returns the chain for a frontend with affinity whose backends need not be containers. Each new connection renews the
 * affinity.
 */
export function keepingChain(service: Frontend): NftChain {
  const rememberAndTranslate = ([target, condition]: [Target, nft.Rule]): nft.Rule[] => [
    // These are two rules, because a rule stops at `remember` if the set is full.
    [...condition, nft.remember(clientSet(service, target), service.affinitySeconds ?? 0)],
    [...condition, nft.dnat(target)],
  ];
  const kept = service.targets.map((target): [Target, nft.Rule] => [
    target,
    [nft.protocol(service.protocol), nft.inSet(clientSet(service, target))],
  ]);
  const chosen = weightedChoices(service, [nft.SOURCE[ipFamily(service.address)], nft.SOURCE_PORT]);
  return {
    name: `keeping-${frontendName(service)}`,
    rules: [...kept, ...chosen].flatMap(rememberAndTranslate),
  };
}

/**
 * Returns the chain that passes only clients in a frontend's source ranges to `next`. Returns none if it has no such
 * limit.
 */
export function sourceChain(frontend: Frontend, next: string): NftChain[] {
  if (frontend.sourceRanges === undefined) return [];
  const ranges = frontend.sourceRanges
    .map(parseCidr)
    .filter(({ family }) => family === ipFamily(frontend.address));
  const rules = [...ranges.map((range) => [nft.within(nft.SOURCE, range), nft.goTo(next)]), [nft.drop]];
  return [{ name: `sources-${frontendName(frontend)}`, rules }];
}

/** Returns the chain that chooses the backend of a service's published port: by affinity, or else by hash and weight. */
export function serviceChain(service: Frontend): NftChain {
  const chosen = weightedChoices(service, clientFields(service)).map(([target, condition]) => [
    ...condition,
    nft.dnat(target),
  ]);
  return { name: `service-${frontendName(service)}`, rules: [...keptRules(service), ...chosen] };
}

/**
 * Returns the declaration of a map from the fields of `key` and a number to a backend. The number is read from the
 * packet's priority, where `chooseFromMap` puts the hash.
 */
export function backendMap(name: string, family: Family, key: readonly nft.Field[] = []): NftSet {
  return { name, key: [...key, nft.PRIORITY], data: [nft.DESTINATION[family], nft.PORT] };
}

/** Returns the value of a backend in a `backendMap`. */
export function backendValue({ address, port }: Pick<Target, 'address' | 'port'>): string {
  return `${address} ${port}`;
}

/** Returns the rule that chooses a backend from a `backendMap` with `count` numbers, by the hash of these fields. */
export function chooseFromMap(
  family: Family,
  map: NftSet,
  count: number,
  fields: readonly nft.Field[],
): nft.Rule {
  return [nft.hashToPriority(fields, count), nft.dnatByMap(family, map)];
}
