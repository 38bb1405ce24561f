/**
 * Times `weir ps`, `weir review` and `weir protect --enforce` as whole commands. The host has 200 containers, and 30 days of
 * history in which each has ten servers. For the review, each container has been denied at five ports.
 */
import type { api } from '../base/core/index.ts';
import { serviceOf, withHistory } from './history.ts';
import type { FigureRow, Report } from './report.ts';
import { spread } from './spread.ts';
import { NETWORKS, type Testbed } from './testbed.ts';

const CONTAINERS = 200;
const KNOCK = 'for port in 1 2 3 4 5; do timeout 0.3 bash -c "echo >/dev/udp/$0/$port"; done; true';

async function measure(testbed: Testbed, rounds: number): Promise<FigureRow[]> {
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
  const addresses = new Map<string, string>();
  for (let number = 1; number <= CONTAINERS; number++) {
    const {
      subject,
      project = '',
      selector,
      networks: [network = NETWORKS.weir],
    } = serviceOf(number);
    if (number === 1 || project !== serviceOf(number - 1).project)
      await host.docker('network', 'create', '-d', 'weir', network);
    const labels = Object.entries(selector).map((pair) => pair.join('=').replace('container:', ''));
    addresses.set(subject, await testbed.start(subject, network, ['sleep', '86400'], labels));
  }
  const enforce = await time('protect --all --enforce --yes', 5_000, 'protect --all --off --yes');
  for (const [at, name] of [...addresses.keys()].entries())
    await host.run([
      'nsenter',
      '-t',
      testbed.pidOf(name),
      '--net',
      'sh',
      '-c',
      KNOCK,
      [...addresses.values()].at(at - 1)!,
    ]);
  const { entries } = JSON.parse(await host.weir('review', '-o', 'json')) as api.Review;
  const review = { ...(await time('review --list', 1_000)), what: `weir review, ${entries.length} entries` };
  const rows = [await time('ps', 1_000), review, enforce];
  await host.weir('protect', '--all', '--off', '--yes');
  await testbed.clear();
  const networks = Array.from({ length: CONTAINERS }, (_, at) => serviceOf(at + 1).networks).flat();
  await host.docker('network', 'rm', ...new Set(networks));
  return rows;
}

export async function protect(testbed: Testbed, rounds: number): Promise<Report> {
  return {
    title: 'Protection',
    figures: await withHistory(testbed, 10 * CONTAINERS, () => measure(testbed, rounds)),
  };
}
