/** Measures how much longer commands take while one of three hosts is cut off. All three are members of weir's etcd. */
import type { api } from '../base/core/index.ts';
import { ClusterLab, type LabHost, sleep } from '../test/index.ts';
import type { FigureRow, Report } from './report.ts';
import { spread } from './spread.ts';
import type { Testbed } from './testbed.ts';

/** The change of rules is first, because it asks only hosts whose entry in etcd has not expired yet. */
const COMMANDS = [
  'firewall set --all-hosts all:PORT',
  'top',
  'ps',
  'status',
  'node list',
  'policy get',
  'cluster status',
];
/** The time in which the probes and etcd notice the failure. */
const NOTICE_MS = 3_000;

/** Each command gets another PORT, because setting the same rules again changes nothing. */
let port = 1_000;

/** Returns the time of a command in ms. Its exit code does not matter, because some commands report the dead host. */
async function timeOf(host: LabHost, command: string): Promise<number> {
  const start = performance.now();
  await host.attemptWeir(...command.replace('PORT', String(port++)).split(' '));
  return performance.now() - start;
}

export async function deadHost(_testbed: Testbed, rounds: number): Promise<Report> {
  await using cluster = await ClusterLab.startWith(['dead1', 'dead2', 'dead3'], {
    addresses: { start: '192.168.80.', bits: 24 },
    isWithoutDocker: true,
    isWithoutEtcd: true,
  });
  for (const index of cluster.hosts.keys()) await cluster.startAgent(index, []);
  await cluster.unite();
  const { members } = await cluster.hosts[0]!.weirJson<api.ClusterStatus>('cluster', 'status');
  // The members are sorted by address, as the hosts are. The leader's loss is the worst case.
  const dead = cluster.hosts[members.findIndex(({ role }) => role === 'leader')]!;
  const host = cluster.hosts.find((each) => each !== dead)!;
  const usual = new Map<string, number>();
  for (const command of COMMANDS) usual.set(command, await timeOf(host, command));
  await cluster.segment.disconnect(dead.machine);
  await sleep(NOTICE_MS);
  const figures: FigureRow[] = [];
  for (const command of COMMANDS) {
    const delays: number[] = [];
    for (let round = 0; round < rounds; round++)
      delays.push(Math.max(0, (await timeOf(host, command)) - usual.get(command)!));
    figures.push({
      what: `weir ${command}`,
      unit: 'ms',
      value: spread(delays),
      rounds,
      bar: { atMost: 2_000 },
    });
  }
  return { title: "Delay of commands while the host of etcd's leader is dead", figures };
}
