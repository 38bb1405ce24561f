/**
 * Measures the answers from a full history, in which each edge is used in each period: 30 days, and the periods of the last
 * hours and minutes. Ten times as many edges show how the time grows.
 */
import { readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { silentLog } from '../base/core/index.ts';
import { ConnectionLog, type FlowNames, History, type Named } from '../observe/index.ts';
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
const QUERIES = { map: '/v1/history', suggestion: '/v1/policy/suggestions' };

function serviceOf(number: number): Named {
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

/** Writes the history as an agent does. A minute in memory has room for fewer edges, so it adds them in parts. */
async function fill(folder: string, count: number): Promise<void> {
  let now = Date.now() - PERIODS.reduce((sum, ms) => sum + ms);
  const edges = edgesOf(count);
  const connections = new ConnectionLog({
    describe: () => undefined,
    describeRequest: () => [],
    answerOf: () => 'accepted',
    now: () => now,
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
    now: () => now,
    log: silentLog,
  });
  const ends = { source: '10.0.0.1', destination: '10.0.0.2', sourceIdentity: 300, destinationIdentity: 300 };
  for (const ms of PERIODS)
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
          protocol: 6,
        };
        history.counter.addTraffic(
          { ...ends, ...edge, isAudited: false, opened, accepted: opened, refused: 0, sent, received },
          now,
        );
      }
      now += ms / Math.ceil(count / 10_000);
      history.turn();
      await history.save();
    }
  for (const { client, server, port } of edges) {
    const [from, to, common] = [serviceOf(client), serviceOf(server), { protocol: 6, port, lastSeen: now }];
    connections.store({ ...from, peer: to.subject, other: to, direction: 'egress', ...common });
    connections.store({ ...to, peer: from.subject, other: from, direction: 'ingress', ...common });
  }
  await history.save(true);
}

const megabytesOf = (pid: number): number =>
  Number(readFileSync(`/proc/${pid}/statm`, 'utf8').split(' ')[1]) / 256;

async function measure(testbed: Testbed, count: number, rounds: number): Promise<FigureRow[]> {
  const { host } = testbed;
  const folder = join(host.machine.folder, 'history');
  await fill(folder, count);
  await testbed.restartAgent();
  const without = megabytesOf(testbed.agentPid);
  await host.killAgent();
  await host.run(['sh', '-c', `rm -r /var/lib/weir/history; cp -a ${folder} /var/lib/weir`]);
  rmSync(folder, { recursive: true });
  await testbed.restartAgent(['--history-size', String(SIZE_MB)]);
  const factor = count / 5_000;
  const row = (what: string, unit: string, most: number, values: number[]): FigureRow => ({
    what: `${count} edges: ${what}`,
    unit,
    bar: { atMost: most * factor },
    rounds: values.length,
    value: spread(values),
  });
  const disk = Number.parseInt(await host.run(['du', '-sk', '/var/lib/weir/history']), 10) / 1000;
  const rows = [
    row('memory', 'MB', 20, [megabytesOf(testbed.agentPid) - without]),
    row('disk', 'MB', 100, [disk]),
  ];
  for (const [what, path] of Object.entries(QUERIES)) {
    const curl = ['curl', '-sfo', '/dev/null', '-w', '%{time_total}', '--unix-socket', '/run/weir/weir.sock'];
    const times: number[] = [];
    for (let round = 0; round < rounds; round++)
      times.push(1000 * Number(await host.run([...curl, `http://weir${path}?seconds=${(30 * DAY) / 1000}`])));
    rows.push(row(`${what} of 30 days`, 'ms', 1000, times));
  }
  await host.killAgent();
  await host.run(['rm', '-r', '/var/lib/weir/history']);
  await testbed.restartAgent();
  return rows;
}

export async function history(testbed: Testbed, rounds: number): Promise<Report> {
  const figures = [...(await measure(testbed, 5_000, rounds)), ...(await measure(testbed, 50_000, rounds))];
  return { title: 'History', figures };
}
