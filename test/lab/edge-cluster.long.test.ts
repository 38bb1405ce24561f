/** Holds `weir firewall status`, `block check` and `policy trace` against the wire, for clients that another host relays. */
import assert from 'node:assert/strict';
import { after } from 'node:test';
import { fileURLToPath } from 'node:url';
import { type api, cidrContains, parseCidr } from '../../base/core/index.ts';
import { SEED } from '../../base/core/seed.test-support.ts';
import { eventually } from '../../base/core/wait.test-support.ts';
import { callApi } from './api.ts';
import { ClusterLab } from './cluster-lab.ts';
import { compile } from './compile.ts';
import { start } from './containers.ts';
import { type LabHost, WEIR } from './host.ts';
import type { Knock } from './knock.ts';
import { lab } from './lab-test.ts';
import type { LabNamespace } from './namespace.ts';
import { createOnAll } from './network-tests.ts';
import { until } from './run.ts';

const KNOCK = fileURLToPath(new URL('knock.js', import.meta.url));
const [CLIENT, OTHER, FLOATING] = ['192.168.80.67', '192.168.80.68', '192.168.80.240'];
/** The backend is on the first host, and the second one holds the floating address. */
const FRONTENDS = [
  { to: '192.168.80.1', port: 8200, at: 0 },
  { to: '192.168.80.2', port: 8200, at: 1 },
  { to: FLOATING, port: 80, at: 1 },
];
const RULES = [
  'all:8200, all:80',
  `${CLIENT}:80, ${OTHER}:8200`,
  '@friends:80, @friends:8200',
  'none',
  undefined,
];
const LISTS = [[], ['--inbound'], ['--ports', '80,8200'], ['--ports', '9'], undefined, undefined];

let cluster: ClusterLab;
let outside: LabNamespace;
const { test } = lab(
  async () => (cluster = await ClusterLab.start('edge-back', 'edge-front')).hosts[0]!,
  async (back) => {
    await cluster.prepare([]);
    // the check of the paths has to pass both firewalls
    for (const host of cluster.hosts) await host.weir('firewall', 'set', '--all-hosts', 'none');
    await cluster.unite();
    await back.weir('firewall', 'unset', '--all-hosts');
    await createOnAll(cluster.hosts, 'shop');
    outside = await cluster.segment.neighbour('edge-client', `${CLIENT}/24`, `${OTHER}/24`);
    await compile(back, 'probe');
    await back.weir('floating', 'add', 'lan', FLOATING, '--hosts', 'node2');
    const labels = ['weir.service=web:7', 'weir.publish=8200:7, lan:80:7'];
    await start(back, 'web', { network: 'shop', labels, command: ['probe', 'mirror', '7'] });
    for (const host of cluster.hosts)
      await host.run(['sh', '-c', `echo ${CLIENT} | ${WEIR} block import - --list friends --set`]);
    await until('all frontends answer', async () => (await knock(attempts(() => true))).every(Boolean));
  },
);
after(() => cluster?.[Symbol.asyncDispose]());

function attempts(isExpected: (from: string, frontend: (typeof FRONTENDS)[number]) => boolean): Knock[] {
  return [CLIENT, OTHER].flatMap((from) =>
    FRONTENDS.map((each) => ({
      from,
      to: each.to,
      port: each.port,
      protocol: 'TCP' as const,
      isExpected: isExpected(from, each),
    })),
  );
}

async function knock(knocks: Knock[]): Promise<boolean[]> {
  return JSON.parse(await outside.run([process.execPath, KNOCK, JSON.stringify(knocks)])) as boolean[];
}

async function isTraced(
  host: LabHost,
  from: string,
  destination: api.TraceParty,
  port: number,
): Promise<boolean> {
  const body = { source: { address: from }, destination, dports: [{ protocol: 'TCP', port }] };
  return (await callApi<api.TraceResult>(host, '/v1/policy/trace', body)).verdict !== 'denied';
}

/** Returns what status and check say about each attempt. The floating port is read on the host that does not hold it. */
async function predict(): Promise<Knock[]> {
  const { hosts } = cluster;
  const statuses = await Promise.all(hosts.map((host) => callApi<api.FirewallStatus>(host, '/v1/firewall')));
  const checks = await Promise.all(
    hosts.map((host) => callApi<api.BlockCheck>(host, `/v1/block/check?address=${CLIENT}`)),
  );
  const isBlocked = checks.map(({ blocked, only }) => blocked && only !== 'packets to port 9');
  return attempts((from, { to, port, at }) => {
    const { openTo } = statuses[to === FLOATING ? 0 : at]!.ports.find((each) => each.port === port)!;
    const admits = (peer: string): boolean =>
      peer === 'all' ||
      (peer === '@friends' ? from === CLIENT : peer.includes('/') && cidrContains(parseCidr(peer), from));
    return openTo.some(admits) && !(from === CLIENT && (isBlocked[0]! || isBlocked[at]!));
  });
}

async function expectTruth(what: string): Promise<void> {
  const knocks = await predict();
  const expected = knocks.map(({ isExpected }) => isExpected);
  assert.deepEqual(await knock(knocks), expected, `the wire, with ${what}`);
  for (const host of cluster.hosts) {
    const traced = await Promise.all(
      knocks.map(({ from = '', to, port }) => isTraced(host, from, { address: to }, port)),
    );
    assert.deepEqual(traced, expected, `the trace, with ${what}`);
    for (const from of new Set(knocks.flatMap((each) => (each.isExpected ? each.from! : []))))
      assert.ok(
        await isTraced(host, from, { endpoint: 'container-name:web' }, 7),
        `the backend for ${from}, with ${what}`,
      );
  }
}

async function configure(host: LabHost, rule: string | undefined, list: string[] | undefined): Promise<void> {
  await (rule === undefined ? host.attemptWeir('firewall', 'unset') : host.weir('firewall', 'set', rule));
  await host.weir('block', 'delete', '--all');
  if (list !== undefined) await host.weir('block', 'add', CLIENT, ...list);
}

test('status, check and trace say what the wire does', async () => {
  let seed = SEED;
  const pick = <T>(all: T[]): T =>
    all[((seed = (seed * 1_103_515_245 + 12_345) % 2 ** 31) >> 12) % all.length]!;
  for (let round = 0; round < 12; round++) {
    const settings = cluster.hosts.map(() => [pick(RULES), pick(LISTS)] as const);
    for (const [at, host] of cluster.hosts.entries()) await configure(host, ...settings[at]!);
    await expectTruth(JSON.stringify(settings));
  }
});

test('a list for the backend’s host warns that the holder decides', async (back) => {
  for (const host of cluster.hosts) await configure(host, undefined, undefined);
  const { stdout, stderr } = await back.attemptWeir('firewall', 'set', `${CLIENT}:80`);
  assert.match(stderr, /the firewall of node2 decides on 80\/tcp of 192.168.80.240/);
  assert.doesNotMatch(stdout, /192.168.80.240/);
  assert.match(await back.weir('firewall', 'status'), /192.168.80.240 .* all \(on node2\)/);
});

test('clients outside reach only the ports for joining, and a ban also holds inside WireGuard', async (back) => {
  await configure(back, 'none', []);
  const ports = [2479, 2480, 2481, 2482];
  const knocks = ports.map((port) => ({
    from: OTHER,
    to: '192.168.80.1',
    protocol: 'TCP' as const,
    port,
    isExpected: port === 2481,
  }));
  assert.deepEqual(await knock(knocks), [false, false, true, false]);
  await back.weir('cluster', 'encryption', 'on');
  await eventually(() => expectTruth('encryption'));
});
