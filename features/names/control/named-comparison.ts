/** Compares the map of named addresses with the answers that the agent has read. */
import type { Comparison } from '../../../base/core/index.ts';
import type { NamedKey } from '../../../bpf/index.ts';
import type { Datapath } from '../../../network/datapath/index.ts';

type Named = Pick<Datapath['enforcement']['named'], 'differences' | 'repair'>;

export function namedComparison(named: Named, readLog: () => void): Comparison {
  /** The resolver writes an entry a moment before its record, so only what still differs after the log counts. */
  const lasting = (): NamedKey[] => {
    const first = named.differences();
    if (first.size === 0) return [];
    readLog();
    return [...named.differences()].flatMap(([text, key]) => (first.has(text) ? key : []));
  };
  return {
    name: 'the addresses of DNS names',
    isVital: true,
    differences: () =>
      lasting().map(({ address }) => `the datapath has other rules for ${address} than its DNS names give`),
    repair: () => named.repair(lasting()),
  };
}
