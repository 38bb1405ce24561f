/** Measures what a trial costs, compared with enforcing the same rules, and how the time of a plan grows with the history. */
import { withHistory } from './history.ts';
import { compare, pairedClosely } from './paired.ts';
import type { FigureRow, Report } from './report.ts';
import { ratios, spread } from './spread.ts';
import { NETWORKS, SHORT_MS, type Testbed } from './testbed.ts';

const [CPU, PORT] = ['1', '7000'];
/** Each edge has an entry at both ends. */
const EDGES = 2_500;

function planTimes(testbed: Testbed, edges: number, rounds: number): Promise<number[]> {
  return withHistory(testbed, edges, async () => {
    const times: number[] = [];
    for (let round = 0; round < rounds; round++) {
      const start = performance.now();
      const plan = await testbed.host.weir('protect', '--all', '--enforce', '--dry-run');
      times.push(performance.now() - start);
      if (plan.split('\n').length < 2 * edges) throw new Error('the plan lacks entries');
    }
    return times;
  });
}

export async function protectPlan(testbed: Testbed, rounds: number): Promise<Report> {
  const [small, large] = [
    await planTimes(testbed, EDGES, rounds),
    await planTimes(testbed, 10 * EDGES, rounds),
  ];
  const figures: FigureRow[] = [
    { what: 'a plan of 5,000 entries', unit: 'ms', bar: { atMost: 2_000 }, rounds, value: spread(small) },
    {
      what: 'ten times the history',
      unit: '×',
      bar: { atMost: 12 },
      rounds,
      value: spread(ratios(large, small)),
    },
  ];
  return { title: 'The plan of weir protect', figures };
}

export async function protectTrial(testbed: Testbed, rounds: number): Promise<Report> {
  const { host } = testbed;
  const server = await testbed.start('server', NETWORKS.weir, ['traffic', 'accept', CPU, PORT]);
  const dns = await testbed.start('dns', NETWORKS.weir, ['traffic', 'answer', CPU, '53']);
  testbed.flags = ['--dns', dns];
  const clients = ['enforced', 'tried', 'again'];
  for (const name of clients) await testbed.start(name, NETWORKS.weir, ['sleep', '1d']);
  await host.weir('protect', ...clients, '--add', `*.example:443,server:${PORT}`, '--yes');
  await host.weir('protect', 'tried', '--trial', '--yes');
  const row = async (what: string, ...command: string[]): Promise<ReturnType<typeof compare>> => {
    const rateOf = (from: string) => async (): Promise<number> =>
      (await testbed.measure<{ perSecond: number }>(from, ...command)).perSecond;
    const { tried, ...bases } = await pairedClosely(rounds, {
      base: rateOf('enforced'),
      tried: rateOf('tried'),
      again: rateOf('again'),
    });
    return compare({ what, unit: '/s', bar: { atLeast: 0.95 } }, tried, bases);
  };
  const rows = [
    await row('connections', 'connect', CPU, server, PORT, SHORT_MS),
    await row('lookups, 64 at a time', 'resolve', CPU, dns, '53', SHORT_MS, '64'),
  ];
  await host.weir('protect', '--all', '--off', '--yes');
  return { title: 'A trial', sides: ['enforced', 'in trial'], ratios: rows };
}
