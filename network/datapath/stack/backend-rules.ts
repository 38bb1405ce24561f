/**
 * The rules of nftables that choose a backend, for published ports, floating addresses and Kubernetes' ports. A few
 * backends get a rule each. A map serves where all hosts must choose alike, or where ports are many. Pure functions.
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

/** Returns the part of a name that tells frontends apart. The command nft reads no colon in a name. */
export function frontendName({ address, protocol, port }: Frontend): string {
  return `${protocol}-${port}${isWildcard(address) ? '' : `-${address.replaceAll(':', '_')}`}`;
}

/** The clients that keep a backend. The set goes when its backend does. */
function clientSet(service: Frontend, target: Target): NftSet {
  const hash = createHash('sha256').update(`${target.address} ${target.port}`).digest('hex');
  const key = [nft.SOURCE[ipFamily(service.address)]];
  return { name: `clients-${frontendName(service)}-${hash.slice(0, 12)}`, key };
}

function keepingTargets({ targets, affinitySeconds }: Frontend): readonly Target[] {
  return affinitySeconds ? targets : [];
}

export function clientSets(service: Frontend): NftSet[] {
  return keepingTargets(service).map((target) => clientSet(service, target));
}

/** Leads clients with affinity to their backend. */
export function keptRules(service: Frontend): nft.Rule[] {
  return keepingTargets(service).map((target) => [
    nft.protocol(service.protocol),
    nft.inSet(clientSet(service, target)),
    nft.dnat(target),
  ]);
}

/** Renews the affinity of clients. */
export function affinityRules(service: Frontend): nft.Rule[] {
  const { protocol, affinitySeconds = 0 } = service;
  return keepingTargets(service).map((target) => [
    nft.within(nft.DESTINATION, parseCidr(target.address)),
    ...matchPort({ protocol, port: target.port }),
    nft.remember(clientSet(service, target), affinitySeconds),
  ]);
}

/** The hash of a connection selects its backend; with affinity, that of its client. */
export function clientFields({ address, affinitySeconds }: Frontend): nft.Field[] {
  const client = nft.SOURCE[ipFamily(address)];
  return affinitySeconds ? [client] : [client, nft.SOURCE_PORT];
}

/** Returns each target with the condition that selects it, if that of no earlier one has. */
function weightedChoices(
  { targets, protocol }: Frontend,
  fields: readonly nft.Field[],
): [Target, nft.Rule][] {
  const total = targets.reduce((sum, { weight }) => sum + weight, 0);
  let below = 0;
  return targets.map((target) => {
    below += target.weight;
    return [target, [nft.protocol(protocol), below < total ? nft.hashed(fields, below, total) : []]];
  });
}

/** Returns the chain for a frontend with affinity whose backends may be no containers. Each new connection renews it. */
export function keepingChain(service: Frontend): NftChain {
  const lead = ([target, condition]: [Target, nft.Rule]): nft.Rule[] => [
    // a rule ends where the set is full
    [...condition, nft.remember(clientSet(service, target), service.affinitySeconds ?? 0)],
    [...condition, nft.dnat(target)],
  ];
  const kept = service.targets.map((target): [Target, nft.Rule] => [
    target,
    [nft.protocol(service.protocol), nft.inSet(clientSet(service, target))],
  ]);
  const chosen = weightedChoices(service, [nft.SOURCE[ipFamily(service.address)], nft.SOURCE_PORT]);
  return { name: `keeping-${frontendName(service)}`, rules: [...kept, ...chosen].flatMap(lead) };
}

/** Returns the chain that lets only the clients in a frontend's source ranges go on to `next`; none if it admits all. */
export function sourceChain(frontend: Frontend, next: string): NftChain[] {
  if (frontend.sourceRanges === undefined) return [];
  const ranges = frontend.sourceRanges
    .map(parseCidr)
    .filter(({ family }) => family === ipFamily(frontend.address));
  const rules = [...ranges.map((range) => [nft.within(nft.SOURCE, range), nft.goTo(next)]), [nft.drop]];
  return [{ name: `sources-${frontendName(frontend)}`, rules }];
}

export function serviceChain(service: Frontend): NftChain {
  const chosen = weightedChoices(service, clientFields(service)).map(([target, condition]) => [
    ...condition,
    nft.dnat(target),
  ]);
  return { name: `service-${frontendName(service)}`, rules: [...keptRules(service), ...chosen] };
}

/** Returns the declaration of a map from the fields of `key` and a number to a backend. */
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
