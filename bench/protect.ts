/**
 * Times `weir ps`, `weir review` and `weir protect --enforce` as whole commands. The host has 200 containers, and 30 days of
 * history in which each has ten servers. For the review, each container has been denied at five ports.
 */
import type { api } from '../base/core/index.ts';
import { knock, withLargeServer } from './large-server.ts';
import type { FigureRow, Report } from './report.ts';
import { spread } from './spread.ts';
import type { Testbed } from './testbed.ts';

async function measure(
  testbed: Testbed,
  addresses: ReadonlyMap<string, string>,
  rounds: number,
): Promise<FigureRow[]> {
  const { host } = testbed;
  const time = async (line: string, atMost: number, before?: string): Promise<FigureRow> => {
    const values: number[] = [];
    for (let round = 0; round < rounds; round++) {
      if (before !== undefined) await host.weir(...before.split(' '));
      const start = performance.now();
      await host.weir(...line.split(' '));
      values.push(performance.now() - start);
    }
    return { what: `weir ${line}`, unit: 'ms', bar: { atMost }, rounds, value: spread(values) };
  };
  const enforce = await time('protect --all --enforce --yes', 5_000, 'protect --all --off --yes');
  await knock(testbed, addresses);
  const { entries } = JSON.parse(await host.weir('review', '-o', 'json')) as api.Review;
  const review = { ...(await time('review --list', 1_000)), what: `weir review, ${entries.length} entries` };
  return [await time('ps', 1_000), review, enforce];
}

export async function protect(testbed: Testbed, rounds: number): Promise<Report> {
  return {
    title: 'Protection',
    figures: await withLargeServer(testbed, (addresses) => measure(testbed, addresses, rounds)),
  };
}
