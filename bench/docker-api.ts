/** Measures the time that /run/weir/docker.sock adds to a call of Docker's API. */
import { once } from 'node:events';
import type { IncomingMessage } from 'node:http';
import { http } from '../base/core/index.ts';
import { compare, pairedClosely } from './paired.ts';
import type { FigureRow, RatioRow, Report } from './report.ts';
import { spread } from './spread.ts';
import { NETWORKS } from './testbed.ts';
import type { Testbed } from './testbed.ts';

const CONTAINERS = 20;
const CALLS = {
  ping: '/_ping',
  'inspect a network': `/networks/${NETWORKS.weir}`,
  'inspect a container': '/containers/web0/json',
  [`list ${CONTAINERS} containers`]: '/containers/json',
};

/** Returns the milliseconds of one call. The client keeps its connection if the server allows it, as dockerd does. */
async function call(socketPath: string, path: string): Promise<number> {
  const start = performance.now();
  const [response] = (await once(http.get({ socketPath, path }), 'response')) as [IncomingMessage];
  await once(response.resume(), 'end');
  if (response.statusCode !== 200) throw new Error(`GET ${path} on ${socketPath}: ${response.statusCode}`);
  return performance.now() - start;
}

export async function dockerApi(testbed: Testbed, rounds: number): Promise<Report> {
  testbed.flags = ['-p', '80', '--expose', '81'];
  for (let n = 0; n < CONTAINERS; n++) await testbed.start(`web${n}`, NETWORKS.weir, ['sleep', '3600']);
  const run = `/proc/${testbed.host.machine.pid}/root/run`;
  const ratios: RatioRow[] = [];
  const figures: FigureRow[] = [];
  for (const [what, path] of Object.entries(CALLS)) {
    const { base, weir, again } = await pairedClosely(rounds, {
      base: () => call(`${run}/docker.sock`, path),
      weir: () => call(`${run}/weir/docker.sock`, path),
      again: () => call(`${run}/docker.sock`, path),
    });
    ratios.push(compare({ what, unit: 'ms' }, weir, { base, again }));
    const value = spread(weir.map((ms, round) => ms - (base[round] ?? NaN)));
    figures.push({ what: `added to: ${what}`, unit: 'ms', value, rounds, bar: { atMost: 2 } });
  }
  return { title: "Calls of Docker's API", sides: ['dockerd', 'weir'], ratios, figures };
}
