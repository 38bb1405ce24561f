/** The edges and the chart of one container, from the files of one host and from the answers of several. */
import assert from 'node:assert/strict';
import test from 'node:test';
import type { api } from '../../base/core/index.ts';
import { atOnce } from '../../base/core/turns.test-support.ts';
import { type EdgeKey, edgeKey, outside } from './edge-key.ts';
import { Column, noTotals, type Row } from './edge-table.ts';
import { DAY, Host, HOUR, MINUTE } from './history.test-support.ts';
import { ActivityCollector, type HostActivity } from './host-activity.ts';
import { mergeActivity } from './merge-activity.ts';

const NOW = 100 * DAY;
const [WEB, DB] = ['service\nweb\nshop', 'service\ndb\nshop'];

function merge(hosts: HostActivity[], name: string, ms: number, now = NOW) {
  const edges: api.Edge[] = [];
  const options = { name, seconds: ms / 1000, running: new Set<string>(), now };
  const chart = atOnce(mergeActivity)(hosts, options, (edge) => edges.push(edge));
  const values = (field: Exclude<keyof api.ActivityPoint, 'start'>) =>
    chart.points.map((point) => point[field]);
  const sums = (['sentBytes', 'receivedBytes', 'connections', 'denials'] as const).map((field) =>
    values(field).reduce((a, b) => a + b),
  );
  return { edges, ...chart, values, sums };
}

const read = async (host: Host, name: string, ms: number) =>
  merge([await host.history.activity(name, ms / 1000)], name, ms, host.now);

function row(key: Partial<EdgeKey>, counts: Partial<Record<keyof typeof Column, number>>): Row {
  const totals = noTotals();
  for (const [column, value] of Object.entries({ lastSeen: NOW, ...counts }))
    totals[Column[column as keyof typeof Column]] = value;
  const usual = { client: WEB, server: DB, verdict: 'allowed', side: '', protocol: 'TCP' } as const;
  return [edgeKey({ ...usual, port: '80', cause: '', ...key }), totals];
}

/** Returns the answer for the last hour of a host that has one period, which ends now. */
async function answer(name: string, rows: Row[], periodMs = MINUTE): Promise<HostActivity> {
  const collector = new ActivityCollector(name, { start: NOW - HOUR, end: NOW }, 1_000);
  const found = rows.filter(([key]) => key.includes(collector.keyPart));
  await collector.add({ start: NOW - periodMs, end: NOW }, found);
  return { ...collector.result(), patterns: [], coverage: { seconds: 3600, reason: 'asked', gaps: [] } };
}

test('an activity has the totals of files and memory, and first uses from before the asked time', async () => {
  const host = await new Host().start();
  await host.pass(MINUTE);
  const first = new Date(host.now).toISOString();
  for (const pause of [3 * DAY, 10 * MINUTE]) {
    host.count({ opened: 1, accepted: 1, sent: 10, received: 200 });
    await host.pass(MINUTE);
    await host.pass(pause);
  }
  host.count({ opened: 2, accepted: 2, sent: 1, received: 2 });
  host.drop();
  const { edges, sums, points, stepSeconds, values } = await read(host, 'client', HOUR);
  const firstSeen = { allowed: first, audited: '', denied: new Date(host.now).toISOString() };
  const expected = (await host.edges(HOUR)).map((edge) => ({ ...edge, firstSeen: firstSeen[edge.verdict] }));
  assert.deepEqual(edges, expected);
  assert.deepEqual([sums, stepSeconds, points.length], [[11, 202, 3, 1], 60, 60]);
  assert.deepEqual(
    [points[0]?.start, values('sentBytes')[49]],
    [new Date(host.now - HOUR).toISOString(), 10],
  );
  assert.deepEqual((await read(host, 'web', 7 * DAY)).sums, [402, 21, 4, 1]);
  for (const name of ['clien', 'shop/client', '/', '@', '\0', 'client\tcontainer'])
    assert.deepEqual((await read(host, name, 7 * DAY)).sums, [0, 0, 0, 0], name);
});

test('a long period is spread over its steps, also if it began before the asked time', async () => {
  const rows = [row({}, { accepted: 7, sent: 6_000 })];
  const { values, sums, stepSeconds } = merge([await answer('shop/web', rows, 2 * HOUR)], 'shop/web', HOUR);
  assert.deepEqual(
    [stepSeconds, new Set(values('sentBytes')), sums],
    [120, new Set([100]), [6_000, 0, 7, 0]],
  );
});

test('traffic that two hosts report counts once, and was first seen when the earlier one saw it', async () => {
  const counts = { opened: 4, accepted: 4, sent: 100, received: 900 };
  const toOutside = row({ server: outside('a.example') }, { sent: 5 });
  const hosts = [
    await answer('shop/web', [row({ side: 'client' }, counts), toOutside]),
    await answer('shop/web', [row({ side: 'server' }, counts)], 5 * MINUTE),
  ];
  const { edges, sums } = merge(hosts, 'shop/web', HOUR);
  assert.deepEqual(sums, [105, 900, 4, 0]);
  assert.deepEqual(
    edges.map(({ firstSeen }) => NOW - Date.parse(firstSeen!)),
    [MINUTE, 5 * MINUTE],
  );
});

test('attempts that the host of the server denies are only denials', async () => {
  const hosts = [
    await answer('shop/web', [row({ side: 'client' }, { opened: 3, sent: 180 })]),
    await answer('shop/web', [row({ side: 'server', verdict: 'denied' }, { drops: 3 })]),
  ];
  assert.deepEqual(merge(hosts, 'shop/web', HOUR).sums, [0, 0, 0, 3]);
});

test('a name selects no end of another project, cluster or kind', async () => {
  const others = ['service\nweb\nshop2', 'service\nweb\nshop\neast', outside('web'), 'host\nweb'];
  const rows = [WEB, 'container\nweb', ...others].map((client, at) => row({ client }, { sent: 2 ** at }));
  for (const [name, sent] of Object.entries({ 'shop/web': 1, web: 2, 'shop/web@east': 8 }))
    assert.equal(merge([await answer(name, rows)], name, HOUR).sums[0], sent, name);
});

test('stopped containers with generated names have one activity, as they have one end', async () => {
  const rows = ['eager_turing', 'happy_curie', 'web'].map((name) =>
    row({ client: `container\n${name}` }, { sent: 1 }),
  );
  const { edges, sums } = merge([await answer('(unnamed)', rows)], '(unnamed)', HOUR);
  assert.deepEqual([edges.length, sums[0]], [1, 2]);
});

test('an edge was not first seen after it was last seen', async () => {
  const lastSeen = NOW - 2 * MINUTE;
  const { edges } = merge([await answer('shop/web', [row({}, { lastSeen })])], 'shop/web', HOUR);
  assert.equal(edges[0]?.firstSeen, new Date(lastSeen).toISOString());
});

test('audited requests are no denials', async () => {
  const host = await answer('shop/web', [row({ verdict: 'audited' }, { requests: 2 })]);
  assert.deepEqual(
    [host.series[0]?.[1][0]?.[2], merge([host], 'shop/web', HOUR).sums],
    [
      [0, 0, 0, 0],
      [0, 0, 0, 0],
    ],
  );
});

test('all edges to the outside share one series', async () => {
  const rows = ['a.example', 'b.example'].map((name) => row({ server: outside(name) }, { sent: 1 }));
  assert.equal((await answer('shop/web', rows)).series.length, 1);
});

test("a host reports no other end's rows, although their keys contain the name", async () => {
  const clients = ['container\nweb', 'container\nweb2', 'container\neager_turing', 'service\neager_turing'];
  const rows = clients.map((client) => row({ client, server: 'container\ndb' }, {}));
  assert.deepEqual((await answer('web', rows)).rows, [rows[0]]);
  assert.deepEqual((await answer('(unnamed)', rows)).rows, [rows[2]]);
});

test('a container with a generated name that still runs is not among the unnamed ones', async () => {
  const host = await answer('(unnamed)', [row({ client: 'container\neager_turing' }, {})]);
  const options = { name: '(unnamed)', seconds: 60, running: new Set(['eager_turing']), now: NOW };
  atOnce(mergeActivity)([host], options, () => assert.fail('it has an edge'));
});

test('a period that reaches into the time counts only for the edges that were used in the time', async () => {
  const collector = new ActivityCollector('shop/web', { start: NOW - HOUR, end: NOW }, 1_000);
  const before = { lastSeen: NOW - 2 * HOUR, sent: 10 };
  await collector.add({ start: NOW - MINUTE, end: NOW }, [row({}, { sent: 1 })]);
  await collector.add({ start: NOW - DAY, end: NOW - MINUTE }, [
    row({}, before),
    row({ port: '81' }, before),
  ]);
  assert.deepEqual(collector.result().rows, [row({}, { sent: 11 })]);
});

test('an edge was first seen in its oldest period, also if a full table has joined it with others', async () => {
  const collector = new ActivityCollector('shop/web', { start: NOW - HOUR, end: NOW }, 10);
  const rows = [row({}, {}), row({ port: '81' }, {})];
  for (const minutes of [1, 3, 2]) await collector.add({ start: NOW - minutes * MINUTE, end: NOW }, rows);
  const { rows: counted, firstSeen } = collector.result();
  assert.deepEqual(
    counted.map(([key]) => new Map(firstSeen).get(key)),
    [NOW - 3 * MINUTE, NOW - 3 * MINUTE],
  );
});

test('an activity has the request patterns of its own edges only', async () => {
  const host = await new Host().start();
  host.request();
  const counts = ['client', 'db'].map(
    async (name) => (await host.history.activity(name, 60)).patterns.length,
  );
  assert.deepEqual(await Promise.all(counts), [1, 0]);
});

test('the counts of denials leave out audited edges, and those that were last denied before the time', async () => {
  const host = await new Host().start();
  host.drop({ destinationPort: 81 });
  host.now += 2 * MINUTE;
  host.count({ isAudited: true, opened: 1 });
  for (let count = 0; count < 2; count++) host.drop();
  host.history.collect();
  assert.deepEqual(
    (await host.history.deniedCounts(60)).map(({ count }) => count),
    [2],
  );
  assert.equal((await host.history.denials({ start: 0, end: host.now }, 10, () => true)).length, 2);
});

test('an activity covers the whole of each period that reaches into its time, and no earlier one', async () => {
  const host = await new Host().start();
  for (const minutes of [10, 5]) {
    host.count({ sent: 1 });
    await host.pass(minutes * MINUTE);
  }
  assert.equal((await host.history.activity('client', 60)).coverage.seconds, 5 * 60);
});
