/** Measures how long containers have no network after a restart of dockerd, which starts all of them at once. */
import { until } from '../test/index.ts';
import { paired } from './paired.ts';
import type { Report } from './report.ts';
import { spread } from './spread.ts';
import { IMAGE, NETWORKS } from './testbed.ts';
import type { Testbed } from './testbed.ts';

const CONTAINERS = 25;
const PORT = '7777';
const START_MS = 60_000;

/** Returns the milliseconds from the start of each container's process to its first TCP connection to the host. */
async function firstConnections({ host }: Testbed, network: string): Promise<number[]> {
  const format = '{{(index .IPAM.Config 0).Gateway}}';
  const gateway = await host.docker('network', 'inspect', '-f', format, network);
  const ids: string[] = [];
  const flags = ['--restart', 'always', '--network', network];
  for (let index = 0; index < CONTAINERS; index++)
    ids.push(await host.docker('run', '-d', ...flags, IMAGE, 'traffic', 'first', gateway, PORT));
  await host.stopDockerd();
  await host.startDockerd();
  const times = [];
  for (const id of ids) {
    const second = async (): Promise<string | undefined> => (await host.docker('logs', id)).split('\n')[1];
    times.push(Number(await until('the container is connected again', second, START_MS)));
  }
  // dockerd 20.10 can hang if it removes all at once, also on its bridge
  for (const id of ids) await host.docker('rm', '-f', id);
  return times;
}

export async function dockerdRestart(testbed: Testbed, rounds: number): Promise<Report> {
  const server = testbed.host.machine.background([testbed.traffic, 'accept', '-1', PORT]);
  const times = { bridge: [] as number[][], weir: [] as number[][] };
  const once = async (name: keyof typeof times): Promise<number> => {
    const found = await firstConnections(testbed, NETWORKS[name]);
    times[name].push(found);
    return Math.max(...found);
  };
  try {
    const slowest = await paired(rounds, { bridge: () => once('bridge'), weir: () => once('weir') });
    const all = (name: keyof typeof times): number[] => times[name].slice(1).flat(); // without the warm-up round
    const row = { unit: 'ms', rounds };
    return {
      title: `First connection of ${CONTAINERS} containers after a restart of dockerd`,
      figures: [
        { ...row, what: 'bridge: process start → connected', value: spread(all('bridge')) },
        { ...row, what: 'weir: process start → connected', value: spread(all('weir')) },
        {
          ...row,
          what: 'weir: the slowest container of all rounds',
          value: spread([Math.max(...slowest.weir)]),
          bar: { atMost: 300 },
        },
      ],
    };
  } finally {
    server.kill();
  }
}
