/** Gives an agent a full history: 30 days, and the periods of the last hours and minutes. */
import { copyFileSync, mkdirSync, readdirSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { silentLog, TCP } from '../base/core/index.ts';
import { ConnectionLog, type FlowNames, History, type Named } from '../observe/index.ts';
import type { Testbed } from './testbed.ts';

const [MINUTE, HOUR, DAY] = [60_000, 3_600_000, 86_400_000];
const SIZE_MB = 500;
/** Lengths of the periods, the oldest first. */
const PERIODS = [
  [28, DAY],
  [14, 3 * HOUR],
  [3, HOUR],
  [24, 5 * MINUTE],
  [10, MINUTE],
].flatMap(([count, ms]) => Array.from({ length: count! }, () => ms!));

/** A service is written as PROJECT/SERVICE. Any other server is a name on the internet. */
export interface Edge {
  client: string;
  server: string;
  port: number;
}

function serviceOf(name: string): Named {
  const [project = '', subject = ''] = name.split('/');
  const selector = {
    'container:com.docker.compose.service': subject,
    'container:com.docker.compose.project': project,
  };
  return { subject, project, selector, isService: true, networks: [`${project}_default`] };
}

/** The ends of an edge take the place of its addresses. */
const names = {
  container: (_endpoint: number, name: string) => {
    const labels = Object.entries(serviceOf(name).selector).map((pair) => pair.join('='));
    return name.includes('/') ? { name, identity: 300, labels } : undefined;
  },
  identityLabels: () => [],
  dnsNames: (name: string) => [name],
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

/**
 * Writes one period as an agent does, and returns its file. A minute in memory has room for fewer edges, so it adds them in
 * parts.
 */
async function writePeriod(folder: string, edges: readonly Edge[], lastSeen: number): Promise<string> {
  rmSync(folder, { recursive: true, force: true });
  let now = Math.floor(Date.now() / DAY - 3) * DAY;
  const [history] = openHistory(folder, edges.length, () => now);
  const ends = { sourceEndpoint: 1, destinationEndpoint: 2, sourceIdentity: 300, destinationIdentity: 300 };
  const upTo = (most: number): number => Math.ceil(Math.random() * most);
  for (let first = 0; first < edges.length; first += 10_000) {
    for (const { client, server, port } of edges.slice(first, first + 10_000)) {
      const edge = { ...ends, source: client, destination: server, destinationPort: port, protocol: TCP };
      const opened = upTo(1e3);
      const totals = { opened, accepted: opened, refused: 0, sent: upTo(1e6), received: upTo(1e9) };
      history.counter.addTraffic({ ...edge, ...totals, isAudited: false }, lastSeen);
    }
    now += MINUTE;
    history.turn();
    await history.save();
  }
  now += HOUR;
  await history.save();
  const [name, ...others] = readdirSync(join(folder, 'allowed'));
  if (name === undefined || others.length > 0) throw new Error('the parts of the period were not joined');
  return join(folder, 'allowed', name);
}

/** Stores the connections between services, from which rules are suggested. */
async function writeConnections(folder: string, edges: readonly Edge[], now: number): Promise<void> {
  const [history, connections] = openHistory(folder, edges.length, () => now);
  await history.save();
  for (const { client, server, port } of edges.filter((edge) => edge.server.includes('/'))) {
    const [from, to, common] = [serviceOf(client), serviceOf(server), { protocol: TCP, port, lastSeen: now }];
    connections.store({ ...from, peer: to.subject, other: to, direction: 'egress', ...common });
    connections.store({ ...to, peer: from.subject, other: from, direction: 'ingress', ...common });
  }
  await history.save(true);
}

/**
 * Replaces the agent's history, and restarts it. Periods for which `edgesIn` returns the same array get the same file,
 * because counting 50,000 edges for each takes minutes.
 */
export async function installHistory(
  testbed: Testbed,
  edgesIn: (period: number) => readonly Edge[],
): Promise<void> {
  const { host } = testbed;
  const [folder, now] = [join(host.machine.folder, 'history'), Date.now()];
  mkdirSync(join(folder, 'allowed'), { recursive: true });
  let [end, file, last]: [number, string, readonly Edge[]] = [now, '', []];
  for (const [period, ms] of PERIODS.toReversed().entries()) {
    const edges = edgesIn(period);
    if (edges !== last) file = await writePeriod(`${folder}-period`, (last = edges), end);
    copyFileSync(file, join(folder, 'allowed', `${end - ms}-${end}.gz`));
    end -= ms;
  }
  await writeConnections(folder, last, now);
  await host.killAgent();
  await host.run(['sh', '-c', `rm -r /var/lib/weir/history; mv ${folder} /var/lib/weir`]);
  await testbed.restartAgent(['--history-size', String(SIZE_MB)]);
}
