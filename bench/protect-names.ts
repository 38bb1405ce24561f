/**
 * Measures how long lookups wait while weir enforces projects with thousands of names, and during other events. Two
 * containers of another project look up a sibling and an allowed name.
 */
import { readFileSync } from 'node:fs';
import { text } from 'node:stream/consumers';
import {
  allAdmitted,
  crawl,
  Lan,
  Mirror,
  pidsOfResolver,
  placeOf,
  serveNames,
  sleep,
  visitNames,
} from '../test/index.ts';
import { quiet } from './quiet.ts';
import type { FigureRow, Report } from './report.ts';
import { spread } from './spread.ts';
import { NETWORKS, Testbed } from './testbed.ts';

const [HOST, ROUTER, CDN] = ['192.168.83.1', '192.168.83.2', '11.0.255.1'];
/** A service with more than 50 servers would get the whole internet. */
const NAMES_OF_SERVICE = 43;
/** The number of services of each project. All names of a project `…cdn` have one address. */
const PROJECTS: Record<string, number> = { many: 70, manycdn: 70 };
const SHAPES = { '': 'on 3,000 addresses', cdn: 'on one address' };
const KILLED_MS = 15_000;
const MS_PER_NS = 1e-6;

function addressOf(name: string): string {
  const [service = 0, number = 0] = name.match(/\d+/g)?.map(Number) ?? [];
  return name.includes('cdn') ? CDN : `11.0.${service % 255}.${1 + number}`;
}

async function learn(testbed: Testbed, project: string, count: number): Promise<void> {
  const services = Array.from({ length: count }, (_, at) => `${project}${at}`);
  testbed.flags = ['--dns', ROUTER];
  for (const service of services) {
    const labels = [`com.docker.compose.project=${project}`, `com.docker.compose.service=${service}`];
    await testbed.start(service, NETWORKS.bridge, ['sleep', '1d'], labels);
  }
  await testbed.host.weir('protect', project, '--yes');
  await allAdmitted(testbed.host);
  for (const service of services) {
    const names = Array.from({ length: NAMES_OF_SERVICE }, (_, at) => `${service}-${at}.example`);
    await visitNames(await placeOf(testbed.host, service), names, 443);
  }
}

/** Starts two enforced containers, for which Docker would forward queries from the host. */
async function startWatchers(testbed: Testbed): Promise<void> {
  await testbed.host.setResolvConf('nameserver 127.0.0.1\n');
  testbed.host.machine.background([testbed.traffic, 'answer', '-1', '53']);
  testbed.flags = ['--network-alias', '000.example'];
  await testbed.start('db', NETWORKS.again, ['sleep', '1d']);
  testbed.flags = [];
  await testbed.start('sibling', NETWORKS.again, ['sleep', '1d'], ['weir.egress=db:5432']);
  await testbed.start('allowed', NETWORKS.weir, ['sleep', '1d'], ['weir.egress=000.example:443']);
}

/** Returns the slowest lookup of each watcher during an event. Throws if one fails. */
async function watch(testbed: Testbed, what: string, event: () => Promise<unknown>): Promise<FigureRow[]> {
  await quiet();
  const watchers = ['sibling', 'allowed'].map((name) => {
    const child = testbed.host.machine.background([
      'nsenter',
      '-t',
      testbed.pidOf(name),
      '-n',
      testbed.traffic,
      'watch',
      '127.0.0.11',
      '53',
    ]);
    return { name, child, output: text(child.stdout!) };
  });
  await event().finally(() => watchers.map(({ child }) => child.kill()));
  const rows = watchers.map(async ({ name, output }): Promise<FigureRow> => {
    const { slowest, failed } = JSON.parse(await output) as { slowest: number; failed: number };
    if (failed > 0) throw new Error(`${failed} lookups of the container ${name} have failed ${what}`);
    const value = spread([slowest * MS_PER_NS]);
    return {
      what: `slowest lookup, ${name} name, ${what}`,
      unit: 'ms',
      rounds: 1,
      value,
      bar: { atMost: 50 },
    };
  });
  return Promise.all(rows);
}

async function watchEvents(testbed: Testbed): Promise<FigureRow[]> {
  const { host } = testbed;
  const enforce = (project: string) => (): Promise<string> =>
    host.weir('protect', project, '--enforce', '--yes');
  await learn(testbed, 'crawler', 1);
  const crawler = await placeOf(host, 'crawler0');
  return [
    ...(await watch(testbed, 'at rest', () => sleep(KILLED_MS))),
    ...(await watch(testbed, 'beside 20,000 new names', () => crawl(crawler, 20_000, 'cdn.example'))),
    ...(await watch(testbed, `--enforce ${SHAPES['']}`, enforce('many'))),
    ...(await watch(testbed, `--enforce ${SHAPES.cdn}`, enforce('manycdn'))),
    ...(await watch(testbed, 'agent killed for 15 s', () =>
      host
        .killAgent()
        .then(() => sleep(KILLED_MS))
        .then(() => testbed.restartAgent()),
    )),
  ];
}

function memoryOfResolver({ host }: Testbed, when: string): FigureRow {
  const status = readFileSync(`/proc/${pidsOfResolver(host)[0]}/status`, 'utf8');
  const value = spread([Number(/RssAnon:\s*(\d+)/.exec(status)?.[1]) / 1024]);
  return {
    what: `private memory of the resolver, ${when}`,
    unit: 'MB',
    rounds: 1,
    value,
    bar: { atMost: 30 },
  };
}

/** It needs a LAN and rules on bridges, so it has a host of its own. */
export async function protectNames(): Promise<Report> {
  await using lan = await Lan.start('names-lan');
  await using testbed = await Testbed.start(4, 'names');
  await testbed.host.join({ segment: lan, address: `${HOST}/24`, gateway: ROUTER });
  const outside = await lan.neighbour('sites', `${ROUTER}/24`);
  await outside.run(['ip', 'route', 'add', 'local', '11.0.0.0/16', 'dev', 'lo']);
  using servers = new DisposableStack();
  servers.use(serveNames(outside, ROUTER, (name) => [addressOf(name)]));
  servers.use(new Mirror(outside, 443));
  await testbed.host.weir('bridges', 'on', '--yes');
  await startWatchers(testbed);
  await watch(testbed, 'at the start', () => sleep(1000));
  const small = memoryOfResolver(testbed, 'for two containers');
  for (const [project, count] of Object.entries(PROJECTS)) await learn(testbed, project, count);
  const figures = [
    ...(await watchEvents(testbed)),
    small,
    memoryOfResolver(testbed, 'with 6,000 names in 140 containers'),
  ];
  return { title: 'Projects with many names', figures };
}
