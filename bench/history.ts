/**
 * Measures the answers from a full history, in which each edge is used in each period: 30 days, and the periods of the last
 * hours and minutes. Ten times as many edges show how the time grows.
 */
import { copyFileSync, readdirSync, readFileSync, renameSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { silentLog, TCP } from '../base/core/index.ts';
import { ConnectionLog, type FlowNames, History, type Named } from '../observe/index.ts';
import type { LabHost } from '../test/index.ts';
import { cpuSeconds } from './footprint.ts';
import type { FigureRow, Report } from './report.ts';
import { spread } from './spread.ts';
import type { Testbed } from './testbed.ts';

const [MINUTE, HOUR, DAY] = [60_000, 3_600_000, 86_400_000];
const EDGES_OF_SERVICE = 10;
const SIZE_MB = 500;
/** Lengths of the periods, the oldest first. */
const PERIODS = [
  [28, DAY],
  [14, 3 * HOUR],
  [3, HOUR],
  [24, 5 * MINUTE],
  [10, MINUTE],
].flatMap(([count, ms]) => Array.from({ length: count! }, () => ms!));
/** The targets for any number of edges. */
const LONGEST_MS: Record<string, number> = { map: 3_000 };
export const QUERIES = { map: '/v1/history', suggestion: '/v1/policy/suggestions' };

export function serviceOf(number: number): Named {
  const [subject, project] = [`service-${number}`, `project-${Math.floor(number / 20)}`];
  const selector = {
    'container:com.docker.compose.service': subject,
    'container:com.docker.compose.project': project,
  };
  return { subject, project, selector, isService: true, networks: [`${project}_default`] };
}

function edgesOf(count: number): { client: number; server: number; port: number }[] {
  return Array.from({ length: count }, (_, at) => {
    const client = 1 + Math.floor(at / EDGES_OF_SERVICE);
    return { client, server: client + 1 + (at % EDGES_OF_SERVICE), port: 8_000 + (at % 7) };
  });
}

const names = {
  container: (endpoint: number) => {
    const { subject, selector } = serviceOf(endpoint);
    return { name: subject, identity: 300, labels: Object.entries(selector).map((pair) => pair.join('=')) };
  },
  serviceName: () => undefined,
} as Partial<FlowNames> as FlowNames;

function openHistory(folder: string, count: number, now: () => number): [History, ConnectionLog] {
  const connections = new ConnectionLog({
    describe: () => undefined,
    describeRequest: () => [],
    answerOf: () => 'accepted',
    now,
    capacity: 2 * count,
  });
  const history = new History({
    folder,
    days: 30,
    limitBytes: SIZE_MB * 1e6,
    node: 'bench',
    nodeAt: () => undefined,
    names,
    connections,
    withNames: () => (seen) => [seen],
    takeTraffic: () => [],
    now,
    log: silentLog,
  });
  return [history, connections];
}

/** Writes one period as an agent does. A minute in memory has room for fewer edges, so it adds them in parts. */
async function writePeriod(folder: string, count: number): Promise<void> {
  let now = Math.floor(Date.now() / DAY - 3) * DAY;
  const [history] = openHistory(folder, count, () => now);
  const edges = edgesOf(count);
  const ends = { source: '10.0.0.1', destination: '10.0.0.2', sourceIdentity: 300, destinationIdentity: 300 };
  for (let first = 0; first < count; first += 10_000) {
    for (const { client, server, port } of edges.slice(first, first + 10_000)) {
      const [opened, sent, received] = [1e3, 1e6, 1e9].map((most) => Math.ceil(Math.random() * most)) as [
        number,
        number,
        number,
      ];
      const edge = {
        sourceEndpoint: client,
        destinationEndpoint: server,
        destinationPort: port,
        protocol: TCP,
      };
      history.counter.addTraffic(
        { ...ends, ...edge, isAudited: false, opened, accepted: opened, refused: 0, sent, received },
        now,
      );
    }
    now += MINUTE;
    history.turn();
    await history.save();
  }
  now += HOUR;
  await history.save();
}

/** All periods get the file of one, because counting each of them takes minutes. */
async function fill(folder: string, count: number): Promise<void> {
  await writePeriod(folder, count);
  const [allowed, period, now] = [join(folder, 'allowed'), `${folder}.gz`, Date.now()];
  const [name, ...others] = readdirSync(allowed);
  if (name === undefined || others.length > 0) throw new Error('the parts of the period were not joined');
  renameSync(join(allowed, name), period);
  rmSync(join(folder, 'timeline.gz'));
  let start = now - PERIODS.reduce((sum, ms) => sum + ms);
  for (const ms of PERIODS) copyFileSync(period, join(allowed, `${start}-${(start += ms)}.gz`));
  const [history, connections] = openHistory(folder, count, () => now);
  await history.save();
  for (const { client, server, port } of edgesOf(count)) {
    const [from, to, common] = [serviceOf(client), serviceOf(server), { protocol: TCP, port, lastSeen: now }];
    connections.store({ ...from, peer: to.subject, other: to, direction: 'egress', ...common });
    connections.store({ ...to, peer: from.subject, other: from, direction: 'ingress', ...common });
  }
  await history.save(true);
}

export const megabytesOf = (pid: number): number =>
  Number(readFileSync(`/proc/${pid}/statm`, 'utf8').split(' ')[1]) / 256;

/** Gives the agent a full history while `use` runs. That gets the agent's megabytes without the history. */
export async function withHistory<T>(
  testbed: Testbed,
  count: number,
  use: (megabytes: number) => Promise<T>,
  flags: string[] = [],
): Promise<T> {
  const { host } = testbed;
  const folder = join(host.machine.folder, 'history');
  await fill(folder, count);
  await testbed.restartAgent();
  const without = megabytesOf(testbed.agentPid);
  await host.killAgent();
  await host.run(['sh', '-c', `rm -r /var/lib/weir/history; cp -a ${folder} /var/lib/weir`]);
  rmSync(folder, { recursive: true });
  await testbed.restartAgent(['--history-size', String(SIZE_MB), ...flags]);
  const result = await use(without);
  await host.killAgent();
  await host.run(['rm', '-r', '/var/lib/weir/history']);
  await testbed.restartAgent();
  return result;
}

/** Resolves to the milliseconds until the whole answer has arrived. */
export async function queryMonth(host: LabHost, path: string): Promise<number> {
  const curl = ['curl', '-sfo', '/dev/null', '-w', '%{time_total}', '--unix-socket', '/run/weir/weir.sock'];
  return 1000 * Number(await host.run([...curl, `http://weir${path}?seconds=${(30 * DAY) / 1000}`]));
}

function measure(testbed: Testbed, count: number, rounds: number): Promise<FigureRow[]> {
  const { host } = testbed;
  const factor = count / 5_000;
  const row = (what: string, unit: string, most: number, values: number[]): FigureRow => ({
    what: `${count} edges: ${what}`,
    unit,
    bar: { atMost: most },
    rounds: values.length,
    value: spread(values),
  });
  return withHistory(testbed, count, async (without) => {
    const disk = Number.parseInt(await host.run(['du', '-sk', '/var/lib/weir/history']), 10) / 1000;
    const rows = [
      row('memory', 'MB', 20 * factor, [megabytesOf(testbed.agentPid) - without]),
      row('disk', 'MB', 100 * factor, [disk]),
    ];
    for (const [what, path] of Object.entries(QUERIES)) {
      const [times, cpu]: [number[], number[]] = [[], []];
      for (let round = 0; round < rounds; round++) {
        const before = cpuSeconds(testbed.agentPid);
        times.push(await queryMonth(host, path));
        cpu.push(1000 * (cpuSeconds(testbed.agentPid) - before));
      }
      rows.push(
        row(`${what} of 30 days`, 'ms', Math.min(1000 * factor, LONGEST_MS[what] ?? Infinity), times),
        {
          what: `${count} edges: its CPU time in all threads`,
          unit: 'ms',
          rounds,
          value: spread(cpu),
        },
      );
    }
    return rows;
  });
}

export async function history(testbed: Testbed, rounds: number): Promise<Report> {
  const figures = [...(await measure(testbed, 5_000, rounds)), ...(await measure(testbed, 50_000, rounds))];
  return { title: 'History', figures };
}
