/** Measures what a trial costs, compared with enforcing the same rules. */
import { compare, pairedClosely } from './paired.ts';
import type { Report } from './report.ts';
import { NETWORKS, SHORT_MS, type Testbed } from './testbed.ts';

const [CPU, PORT] = ['1', '7000'];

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
