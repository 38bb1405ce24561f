/** Which connections of a flowtable the firewall cuts. test/kernel/offloaded-connections.test.ts has real entries. */
import assert from 'node:assert/strict';
import { test, type TestContext } from 'node:test';
import { TCP, UDP } from '../../base/core/index.ts';
import { sketchOf } from '../../base/core/sketch.test-support.ts';
import { type TrackedConnection, TrackedConnections } from '../../base/kernel/index.ts';
import type { Datapath } from '../../network/datapath/index.ts';
import { Host, MASQUERADE_PORTS, ruleOf } from './firewall.test-support.ts';
import { OffloadedConnections } from './offloaded-connections.ts';

const [HOST, PEER, STRANGER] = ['192.0.2.7', '192.0.2.8', '203.0.113.9'];
const [CONTAINER, BRIDGED] = ['10.210.0.2', '172.17.0.2'];
/** The bridge at position N has the subnet 172.(17 + N).0.0/16. */
const BRIDGES = ['docker0', 'br-shop', 'lxcbr0', 'br-lan', 'docker01'];

const datapath = sketchOf<Datapath>({
  netlink: {
    addresses: () => [{ address: '127.0.0.1' }, { address: HOST }],
    links: () => BRIDGES.map((name, index) => ({ name, index })),
    routes: () => BRIDGES.map((_, ifindex) => ({ destination: `172.${17 + ifindex}.0.0/16`, ifindex })),
  },
  endpoints: { list: () => [{ addresses: [CONTAINER] }, { addresses: [BRIDGED], isBridged: true }] },
  uplinks: { exits: [{ name: 'eth0' }, { name: 'br-lan' }] },
});

/** Returns an offloaded connection to a port that the rules do not open. `target` is the destination after NAT. */
function connection(from: string, to: string, target?: string, change: object = {}): TrackedConnection {
  return {
    ...{ protocol: TCP, hasLabel: false, isOffloaded: true },
    ...{ source: { address: from, port: 40_000 }, destination: { address: to, port: 25 } },
    newDestination: target === undefined ? undefined : { address: target, port: 25 },
    ...change,
  };
}

async function setUp(context: TestContext, rules = [ruleOf('world:80,remote-node:8080')]) {
  const host = new Host(context);
  host.clusterHosts = [PEER];
  const hostFirewall = await host.start(rules);
  const kernel = { entries: [] as TrackedConnection[], listings: 0 };
  const offloaded = new OffloadedConnections(
    { config: { masqueradePorts: MASQUERADE_PORTS }, hostFirewall, datapath },
    function* (protocol) {
      kernel.listings++;
      yield* kernel.entries.filter((each) => each.protocol === protocol);
    },
  );
  offloaded.hasFlowtable = true;
  const isReported = async (...entries: TrackedConnection[]): Promise<boolean> => {
    kernel.entries = entries;
    return (await offloaded.differences()).length > 0;
  };
  return { hostFirewall, kernel, offloaded, isReported };
}

/** Replaces the changes of conntrack by some that are noted. */
function noteChanges(context: TestContext, entries: TrackedConnection[]): string[] {
  const steps: string[] = [];
  const { prototype } = TrackedConnections;
  context.mock.method(prototype, 'delete', (_: unknown, selects: (each: TrackedConnection) => boolean) =>
    steps.push(...entries.filter(selects).map(({ destination }) => `delete ${destination.port}`)),
  );
  context.mock.method(prototype, 'replace', (each: TrackedConnection, seconds: number) =>
    steps.push(`${each.hasLabel ? 'cut' : 'add'} ${each.destination.port} for ${seconds} s`),
  );
  context.mock.method(prototype, 'close', () => steps.push('close'));
  return steps;
}

test('a translated connection is denied if it comes from outside, to a container or an address of the host', async (context) => {
  const { isReported } = await setUp(context);
  for (const [from, to, target, isDenied] of [
    [STRANGER, '198.51.100.1', CONTAINER, true],
    [STRANGER, HOST, BRIDGED, true],
    [BRIDGED, HOST, CONTAINER, true],
    [STRANGER, '198.51.100.1', '198.51.100.2', false],
    [CONTAINER, HOST, BRIDGED, false],
    ['127.0.0.1', HOST, CONTAINER, false],
  ] as const)
    assert.equal(await isReported(connection(from, to, target)), isDenied, `${from} ${to} ${target}`);
});

test("a routed connection is denied only if it enters one of Docker's bridges that is no uplink", async (context) => {
  const { isReported } = await setUp(context);
  const denied: string[] = [];
  for (const [at, name] of BRIDGES.entries())
    if (await isReported(connection(STRANGER, `172.${17 + at}.0.9`))) denied.push(name);
  assert.deepEqual(denied, ['docker0', 'br-shop']);
  assert.equal(await isReported(connection(BRIDGED, '172.18.0.9')), false);
});

test("a port for the cluster's hosts is denied to the masquerade ports of their containers", async (context) => {
  const { isReported } = await setUp(context);
  const denied: number[] = [];
  for (const port of [60_999, 61_000, 61_999, 62_000]) {
    const ends = { source: { address: PEER, port }, destination: { address: HOST, port: 8080 } };
    if (await isReported(connection(PEER, HOST, CONTAINER, ends))) denied.push(port);
  }
  assert.deepEqual(denied, [61_000, 61_999]);
});

test('a repair cuts denied offloaded connections, releases allowed cut ones, and leaves all others', async (context) => {
  const { kernel, offloaded, isReported } = await setUp(context);
  const to = (port: number, change: object = {}): TrackedConnection =>
    connection(STRANGER, HOST, CONTAINER, { destination: { address: HOST, port }, ...change });
  const [cut, ordinary] = [{ isOffloaded: undefined, hasLabel: true }, { isOffloaded: undefined }];
  const settled = [to(80), to(80, ordinary), to(21, ordinary), to(23, cut)];
  const entries = [...settled, to(80, cut), to(25), to(53, { protocol: UDP })];
  const steps = noteChanges(context, entries);
  kernel.entries = settled;
  await offloaded.repair();
  assert.deepEqual([steps.join(), await isReported(...settled, to(80, cut))], ['', false]);
  kernel.entries = entries;
  await offloaded.repair();
  assert.deepEqual(steps, ['delete 80', 'cut 25 for 432000 s', 'cut 53 for 120 s', 'close']);
});

test('no connections are listed for a report on a host without a flowtable, or without rules', async (context) => {
  const [withRules, without] = [await setUp(context), await setUp(context, [])];
  withRules.offloaded.hasFlowtable = false;
  for (const { kernel, isReported } of [withRules, without])
    assert.deepEqual([await isReported(connection(STRANGER, HOST, CONTAINER)), kernel.listings], [false, 0]);
});

test('a cut connection is released in audit mode, and when the last rule has gone', async (context) => {
  const [audited, without] = [await setUp(context), await setUp(context, [])];
  await audited.hostFirewall.setMode('audit');
  const entries = [connection(STRANGER, HOST, CONTAINER, { isOffloaded: undefined, hasLabel: true })];
  const steps = noteChanges(context, entries);
  for (const { kernel, offloaded } of [audited, without]) {
    kernel.entries = entries;
    await offloaded.repair();
    assert.deepEqual(steps.splice(0), ['delete 25', 'close']);
  }
});

test('other tasks run during a long list of connections, and not during a short one', async (context) => {
  const { isReported } = await setUp(context);
  const entry = connection(CONTAINER, STRANGER);
  for (const length of [10, 1_000]) {
    let hasRun = false;
    setImmediate(() => (hasRun = true));
    await isReported(...Array.from({ length }, () => entry));
    assert.equal(hasRun, length === 1_000);
  }
});
