/** Translates an entry of the host's policy into conditions of nf_tables. Pure functions. */
import { nft } from '../../base/kernel/index.ts';
import type { NftSet } from '../../base/kernel/index.ts';
import { hasAllPorts } from '../../policy/index.ts';
import type { HostEntry, HostPorts } from '../../policy/index.ts';
import { portSet, sourceSet } from './interval-sets.ts';

/** The conditions of one rule, and the sets that they use. */
export interface Match {
  terms: nft.Rule;
  sets: NftSet[];
}

const ANY: Match = { terms: [], sets: [] };
const ICMP_PROTOCOLS: readonly number[] = [1, 58];

/** A packet matches the entry's addresses and ports if it has one of the matches. */
export function entryMatches({ ranges, ports }: Pick<HostEntry, 'ranges' | 'ports'>): Match[] {
  const sources = ranges === undefined ? [ANY] : sourceMatches(ranges);
  return portMatches(ports).flatMap((port) =>
    sources.map(({ terms, sets }) => ({ terms: [...port.terms, ...terms], sets: [...port.sets, ...sets] })),
  );
}

function sourceMatches(ranges: NonNullable<HostEntry['ranges']>): Match[] {
  return ([4, 6] as const).flatMap((family) => {
    const set = sourceSet(family, ranges);
    return set === undefined ? [] : [{ terms: [nft.ipVersion(family), nft.inSet(set)], sets: [set] }];
  });
}

function portMatches(all: readonly HostPorts[]): Match[] {
  return [...new Set(all.map(({ protocol }) => protocol))].flatMap((number): Match[] => {
    const ranges = all.filter(({ protocol }) => protocol === number);
    const match = (term: nft.Term, ...sets: NftSet[]): Match => ({
      terms: [nft.protocol(number), term],
      sets,
    });
    if (number === 0) return [ANY];
    if (ranges.some(hasAllPorts)) return [match([])];
    if (ICMP_PROTOCOLS.includes(number)) return ranges.map((types) => match(nft.icmpTypes(types)));
    if (ranges.length === 1) return ranges.map((range) => match(nft.ports(nft.PORT, range)));
    const set = portSet(ranges);
    return [match(nft.inSet(set), set)];
  });
}
