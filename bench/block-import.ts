/** Measures `weir block import` from the start of the command to its end, when the list is in force. */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { paired } from './paired.ts';
import type { Report } from './report.ts';
import { spread } from './spread.ts';
import type { Testbed } from './testbed.ts';

export const LIST_SIZE = 100_000;
const MILLION = 1_000_000;
/** Odd, so that its multiples are all different. bench/burst.c has it too. */
const STRIDE = 2_654_435_761;

/** Returns scattered addresses of the network FIRST.0.0.0/8. */
export function scattered(first: number, count: number): string[] {
  return Array.from({ length: count }, (_, index) => {
    const low = Math.imul(index, STRIDE);
    return `${first}.${(low >> 16) & 255}.${(low >> 8) & 255}.${low & 255}`;
  });
}

export function writeList({ host }: Testbed, name: string, entries: string[]): string {
  const path = join(host.machine.folder, name);
  writeFileSync(path, entries.join('\n'));
  return path;
}

async function millisecondsOf(task: () => Promise<unknown>): Promise<number> {
  const start = performance.now();
  await task();
  return performance.now() - start;
}

function peakMegabytes({ agentPid }: Testbed): number {
  return Number(/VmHWM:\s*(\d+)/.exec(readFileSync(`/proc/${agentPid}/status`, 'utf8'))?.[1]) / 1024;
}

export async function blockImport(testbed: Testbed, rounds: number): Promise<Report> {
  const { host } = testbed;
  const files = [20, 21].map((first) => writeList(testbed, `list-${first}`, scattered(first, MILLION)));
  const huge = writeList(testbed, 'list-huge', scattered(22, 3 * MILLION));
  const load = (file = ''): Promise<string> => host.weir('block', 'import', file, '--list', 'bench');
  const peak = await load(files[0]).then(() => peakMegabytes(testbed));
  const refuse = async (): Promise<void> => {
    const { stderr } = await host.attemptWeir('block', 'import', huge, '--list', 'bench');
    if (!stderr.includes('limit')) throw new Error(`the list was not refused for its size: ${stderr}`);
  };
  const replace = async (): Promise<number> => {
    await load(files[0]);
    return millisecondsOf(() => load(files[1]));
  };
  const times = await paired(rounds, {
    first: () =>
      host
        .weir('block', 'delete', '--all', '--list', 'bench')
        .then(() => millisecondsOf(() => load(files[0]))),
    replace,
    refuse: () => millisecondsOf(refuse),
    one: () =>
      load(files[0]).then(() =>
        millisecondsOf(() => host.weir('block', 'add', '192.0.2.7', '--list', 'bench')),
      ),
  });
  await host.weir('block', 'delete', '--all', '--list', 'bench');
  const row = { unit: 'ms', rounds };
  return {
    title: 'Import of a block list',
    figures: [
      {
        ...row,
        what: 'a million addresses until in force',
        value: spread(times.first),
        bar: { atMost: 10_000 },
      },
      {
        ...row,
        what: 'replacing them by a million others',
        value: spread(times.replace),
        bar: { atMost: 10_000 },
      },
      { ...row, what: 'adding one address to them', value: spread(times.one) },
      { ...row, what: 'refusing three times the limit', value: spread(times.refuse), bar: { atMost: 1_000 } },
      {
        what: "the agent's peak memory in the first import",
        unit: 'MB',
        rounds: 1,
        value: spread([peak]),
        bar: { atMost: 250 },
      },
    ],
  };
}
