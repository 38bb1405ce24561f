/**
 * Measures the memory of a million blocked domains, and the lookups of a container without rules under them. The
 * names that it resolves are not blocked, so each of their suffixes is searched.
 */
import { readFileSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { writeList } from './block-import.ts';
import { compare, paired } from './paired.ts';
import type { Report } from './report.ts';
import { spread } from './spread.ts';
import { MS, NETWORKS, type Testbed } from './testbed.ts';

const MILLION = 1_000_000;
const ANY_CPU = '-1';
const US_PER_NS = 0.001;
/** The time in which an idle agent frees what it has needed only for an import. */
const SETTLE_MS = 20_000;

/** Returns a line of a hosts file. Its name has about 23 characters. */
function hostsLine(index: number): string {
  return `0.0.0.0 ad${index}.${(Math.imul(index, 2_654_435_761) >>> 0).toString(36)}.example`;
}

async function settledMegabytes({ agentPid }: Testbed): Promise<number> {
  await sleep(SETTLE_MS);
  return Number(/VmRSS:\s*(\d+)/.exec(readFileSync(`/proc/${agentPid}/status`, 'utf8'))?.[1]) / 1024;
}

export async function blockDomains(testbed: Testbed, rounds: number): Promise<Report> {
  const { host } = testbed;
  const one = writeList(testbed, 'one-domain', [hostsLine(0)]);
  const million = writeList(
    testbed,
    'domains',
    Array.from({ length: MILLION }, (_, at) => hostsLine(at)),
  );
  const load = (file: string): Promise<string> => host.weir('block', 'import', file, '--list', 'bench');
  const server = await testbed.start('server', NETWORKS.weir, ['traffic', 'answer', ANY_CPU, '53']);
  await testbed.start('client', NETWORKS.weir, ['sleep', '1d']);
  const lookup = async (): Promise<number> =>
    (await testbed.measure<{ p50: number }>('client', 'resolve', ANY_CPU, server, '53', MS, '1')).p50 *
    US_PER_NS;
  const under = (file: string) => (): Promise<number> => load(file).then(lookup);
  const unfiltered = await lookup();
  try {
    await load(one);
    const before = await settledMegabytes(testbed);
    const start = performance.now();
    await load(million);
    const importMs = performance.now() - start;
    const memory = (await settledMegabytes(testbed)) - before;
    const { many, ...bases } = await paired(rounds, {
      base: under(one),
      many: under(million),
      again: under(one),
    });
    return {
      title: 'A million blocked domains',
      sides: ['one domain', 'a million'],
      ratios: [compare({ what: 'one lookup at a time', unit: 'µs', bar: { atMost: 1.1 } }, many, bases)],
      figures: [
        {
          what: "growth of the agent's memory",
          unit: 'MB',
          rounds: 1,
          value: spread([memory]),
          bar: { atMost: 60 },
        },
        { what: 'import until in force', unit: 'ms', rounds: 1, value: spread([importMs]) },
        { what: 'a lookup while no domain is blocked', unit: 'µs', rounds: 1, value: spread([unfiltered]) },
      ],
    };
  } finally {
    await host.weir('block', 'delete', '--all', '--list', 'bench');
  }
}
