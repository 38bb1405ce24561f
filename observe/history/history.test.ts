import assert from 'node:assert/strict';
import {
  copyFileSync,
  cpSync,
  mkdirSync,
  readdirSync,
  renameSync,
  rmSync,
  statSync,
  truncateSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import test from 'node:test';
import { gzipSync } from 'node:zlib';
import type { api } from '../../base/core/index.ts';
import { sampleRequest } from '../sample.test-support.ts';
import { DAY, Host, HOUR, MINUTE, named } from './history.test-support.ts';

const filesOf = (host: Host, part: string): string[] =>
  readdirSync(join(host.folder, part))
    .map((name) => join(host.folder, part, name))
    .toSorted();
const sum = (edges: api.Edge[], field: 'sentBytes' | 'drops'): number =>
  edges.reduce((total, edge) => total + edge[field], 0);
const get = (path: string) => ({ ...sampleRequest().request, path });

test('an edge has connections, bytes, errors, latency and patterns, also after a restart', async () => {
  const host = await new Host().start();
  host.count({ opened: 6, accepted: 3, refused: 2, sent: 100, received: 2_000 });
  host.count({ sent: 11 });
  for (const [status, latencyMs] of [
    [200, 2],
    [404, 4],
    [503, 30],
  ])
    host.request({ status, latencyMs, request: get(`/users/${status}`) });
  await host.history.save(true);
  host.now += HOUR;
  await host.start();
  assert.deepEqual(await host.edges(DAY), [
    {
      client: { kind: 'container', name: 'client' },
      server: { kind: 'container', name: 'web' },
      protocol: 'TCP',
      port: 80,
      verdict: 'allowed',
      lastSeen: '2026-03-01T00:00:00.000Z',
      connections: 3,
      refused: 2,
      unanswered: 1,
      drops: 0,
      sentBytes: 111,
      receivedBytes: 2_000,
      requests: 3,
      errors: 1,
      meanLatencyMs: 12,
      maxLatencyMs: 30,
      patterns: ['GET /users/[0-9]+'],
    },
  ]);
  const gaps = [{ secondsAgo: 3_600, seconds: 3_600, reason: 'stopped' }];
  assert.deepEqual(await host.coverage(DAY), { seconds: 3_600, reason: 'started', gaps });
  assert.deepEqual(await host.edges(MINUTE), []);
});

test('connections and requests for suggestions outlast a restart, with their times', async () => {
  const host = await new Host().start();
  const nightly = {
    ...named('backup'),
    peer: 's3.example',
    direction: 'egress',
    protocol: 6,
    port: 443,
  } as const;
  host.connections.store({ ...nightly, lastSeen: host.now });
  host.request({ request: get('/old') });
  await host.pass(2 * DAY);
  host.request({ request: get('/new') });
  await host.pass(MINUTE);
  await host.start();
  host.request({ request: get('/newest') });
  const since = (ms: number): string[] =>
    host.connections
      .since(host.now - ms)
      .map(({ peer, requests }) => `${peer} ${requests?.http?.map(({ path }) => path).join() ?? ''}`);
  assert.deepEqual(since(7 * DAY), ['s3.example ', 'web /old,/new,/newest']);
  assert.deepEqual(since(DAY), ['web /new,/newest']);
  await host.pass(31 * DAY);
  assert.equal(since(99 * DAY).length, 2, 'the clock may be wrong');
  await host.start();
  assert.deepEqual(since(99 * DAY), []);
  assert.deepEqual(host.history.connectionsCoverage(), { seconds: 30 * 86_400, reason: 'expired', gaps: [] });
});

test('after a kill, the time since the last save is a gap', async () => {
  const host = await new Host().start();
  host.count({ sent: 1 });
  await host.pass(MINUTE);
  host.count({ sent: 2 });
  host.history.turn();
  host.now += 40_000;
  await host.start();
  assert.equal(sum(await host.edges(DAY), 'sentBytes'), 1);
  assert.deepEqual((await host.coverage(DAY)).gaps, [{ secondsAgo: 40, seconds: 40, reason: 'stopped' }]);
});

test('totals are exact for the time that they name, while periods are joined and expire', async () => {
  const host = await new Host().start({ days: 3 });
  const steps = [...Array<number>(40).fill(3 * HOUR), ...Array<number>(80).fill(MINUTE)];
  for (const ms of steps) {
    host.count({ sent: ms / 1000 });
    await host.pass(ms);
  }
  for (const ms of [5 * MINUTE, HOUR, DAY, 2 * DAY, 9 * DAY]) {
    const { seconds = 0, reason } = await host.coverage(ms);
    assert.equal(sum(await host.edges(ms), 'sentBytes'), seconds, `${ms}`);
    assert.equal(reason, ms > 3 * DAY ? 'expired' : 'asked');
    assert.ok(seconds * 1000 >= Math.min(ms, 3 * DAY) && seconds * 1000 <= Math.min(ms, 3 * DAY) * 1.5);
  }
  assert.ok(filesOf(host, 'allowed').length < 45);
});

test('a crash while periods are joined counts nothing twice', async () => {
  const host = await new Host().start();
  for (const sent of [1, 2]) {
    host.count({ sent });
    await host.pass(MINUTE);
  }
  const [first = ''] = filesOf(host, 'allowed');
  copyFileSync(first, `${first}.kept`);
  await host.pass(HOUR);
  const joined = filesOf(host, 'allowed').find((path) => path.endsWith('.gz'))!;
  renameSync(joined, `${joined}.joined`);
  renameSync(`${first}.kept`, first);
  await host.start();
  assert.equal(sum(await host.edges(DAY), 'sentBytes'), 3);
});

test('allowed traffic beyond the size takes no room from denials, and the answer says what is left', async () => {
  const host = await new Host().start({ limitBytes: 20_000 });
  host.drop();
  for (let minute = 0; minute < 5; minute++) {
    for (let site = 0; site < 900; site++)
      host.count({
        destination: `198.51.${minute * 4 + (site >> 8)}.${site & 255}`,
        destinationEndpoint: 0,
        destinationIdentity: 2,
        sent: site * 7_919,
      });
    await host.pass(MINUTE);
  }
  const denied = (await host.edges(DAY)).filter(({ verdict }) => verdict === 'denied');
  assert.deepEqual(
    denied.map(({ drops, flows }) => [drops, flows?.[0]?.reason]),
    [[1, 'Policy denied']],
  );
  assert.ok(filesOf(host, 'allowed').reduce((total, path) => total + statSync(path).size, 0) <= 20_000);
  const { seconds = 0, reason } = await host.coverage(DAY);
  assert.ok(reason === 'evicted' && seconds < 300);
});

test('a scan of ports and addresses keeps its sum, and hides no denial of another client', async () => {
  const host = await new Host().start();
  for (let port = 1; port <= 3_000; port++) host.drop({ destinationPort: port });
  for (let site = 0; site < 3_000; site++)
    host.drop({
      destination: `198.51.${site >> 8}.${site & 255}`,
      destinationEndpoint: 0,
      destinationIdentity: 2,
    });
  host.drop({ sourceEndpoint: 12, destinationEndpoint: 4, destinationPort: 22 });
  const edges = await host.edges(HOUR);
  assert.equal(sum(edges, 'drops'), 6_001);
  assert.ok(edges.length < 300);
  assert.ok(edges.some(({ client, port }) => client.name === 'web' && port === 22));
});

test('a server or a proxy that is not there yet has not answered, and has denied nothing', async () => {
  const host = await new Host().start();
  for (const reason of [151, 224]) host.drop({ reason });
  assert.deepEqual(
    (await host.edges(HOUR)).map(({ verdict, unanswered, drops }) => [verdict, unanswered, drops]),
    [['allowed', 2, 2]],
  );
});

test('a denied name and each kind of denied request have a flow', async () => {
  const host = await new Host().start();
  host.drop({ dnsName: 'evil\t.example', destinationPort: 53, protocol: 17 });
  for (const path of ['/admin/1', '/admin/2?x', '/secret'])
    host.request({ verdict: 'denied', request: get(path) });
  await host.pass(MINUTE);
  const edges = await host.edges(HOUR);
  assert.deepEqual(
    edges.map(({ server, drops, requests, flows }) => [server.name, drops, requests, flows?.length]),
    [
      ['web', 0, 3, 2],
      ['evil\ufffd.example', 1, 0, 1],
    ],
  );
  const flows = await host.history.denials({ start: 0, end: host.now }, 2, ({ type }) => type === 'l7');
  assert.deepEqual(
    flows.map(({ type }) => type),
    ['l7', 'l7'],
  );
});

test('a damaged file costs its period, which becomes a gap, and the status says so', async () => {
  const host = await new Host().start();
  for (const sent of [1, 2, 4]) {
    host.count({ sent });
    await host.pass(MINUTE);
  }
  truncateSync(filesOf(host, 'allowed')[1]!, 30);
  await host.start();
  assert.equal(sum(await host.edges(DAY), 'sentBytes'), 5);
  assert.deepEqual((await host.coverage(DAY)).gaps, [{ secondsAgo: 120, seconds: 60, reason: 'lost' }]);
  assert.match(host.history.status().message, /^cannot read .*allowed.*, so the history has a gap/);
  await host.pass(HOUR);
  assert.equal(host.history.status().state, 'ok');
  for (const name of ['timeline', 'connections']) writeFileSync(join(host.folder, `${name}.gz`), 'x');
  await host.start();
  assert.equal(sum(await host.edges(DAY), 'sentBytes'), 5);
  assert.deepEqual((await host.coverage(DAY)).gaps, [{ secondsAgo: 3_780, seconds: 3_780, reason: 'lost' }]);
});

test('a period in a later format is left as it is', async () => {
  const host = await new Host().start();
  host.count({ sent: 1 });
  await host.pass(MINUTE);
  const files = filesOf(host, 'allowed');
  writeFileSync(files[0]!, gzipSync('{"version":2}\n'));
  assert.deepEqual(await host.edges(DAY), []);
  assert.match(host.history.status().message, /version 2 of the format/);
  assert.deepEqual(filesOf(host, 'allowed'), files);
});

test('while nothing can be written, totals stay in memory and the status warns', async () => {
  const host = await new Host().start();
  rmSync(host.folder, { recursive: true });
  writeFileSync(host.folder, '');
  for (const sent of [1, 2]) {
    host.count({ sent });
    await host.pass(MINUTE);
  }
  assert.match(host.history.status().message, /^cannot write the history to /);
  assert.equal(sum(await host.edges(DAY), 'sentBytes'), 3);
  rmSync(host.folder);
  mkdirSync(host.folder);
  await host.pass(MINUTE);
  assert.equal(host.history.status().state, 'ok');
  assert.equal(sum(await (await host.start()).edges(DAY), 'sentBytes'), 3);
});

test('a clock that was far ahead for a while has erased nothing, and its periods are not in the last minutes', async () => {
  const host = await new Host().start();
  for (const [sent, ms] of [
    [1, MINUTE],
    [0, 40 * DAY],
    [2, MINUTE],
    [0, -40 * DAY + HOUR],
    [4, MINUTE],
  ] as const) {
    if (sent > 0) host.count({ sent });
    await host.pass(ms);
  }
  assert.equal(sum(await host.edges(5 * MINUTE), 'sentBytes'), 4);
  assert.equal(sum(await host.edges(DAY), 'sentBytes'), 5);
});

test('a clock that is set back loses no totals', async () => {
  const host = await new Host().start();
  for (const ms of [MINUTE, -HOUR, MINUTE, HOUR]) {
    host.count({ sent: 1 });
    await host.pass(ms);
  }
  assert.equal(sum(await (await host.start()).edges(DAY), 'sentBytes'), 4);
});

test('a rare denial and a new kind of connection are due before the minute is over', async () => {
  const host = await new Host().start();
  const isDueAfter = async (action: () => void): Promise<boolean> => {
    action();
    host.history.turn();
    const { isDue } = host.history;
    await host.pass(5_000);
    return isDue;
  };
  const actions = [
    () => host.count({ sent: 1 }),
    () => host.drop(),
    () => host.drop(),
    () => host.request(),
    () => host.request(),
  ];
  const results = [];
  for (const action of actions) results.push(await isDueAfter(action));
  assert.deepEqual(results, [false, true, false, true, false]);
  host.now += MINUTE;
  assert.equal(host.history.isDue, true);
});

test('the files of version 1 are read whole', async () => {
  const host = new Host();
  cpSync(new URL('../../../test/formats/history-1', import.meta.url), host.folder, { recursive: true });
  host.now += HOUR;
  await host.start();
  assert.deepEqual(
    (await host.edges(DAY)).map((edge) => [
      edge.port,
      edge.connections,
      edge.receivedBytes,
      edge.errors,
      edge.patterns,
      edge.flows?.length,
    ]),
    [
      [80, 2, 2_000, 1, ['GET /public/a'], undefined],
      [81, 0, 0, 0, undefined, 1],
      [9092, 0, 0, 0, ['produce orders'], undefined],
    ],
  );
  assert.equal(host.connections.since(0)[0]?.peer, 'store.example');
  assert.deepEqual((await host.coverage(DAY)).gaps, [
    { secondsAgo: 3_540, seconds: 3_540, reason: 'stopped' },
  ]);
});
