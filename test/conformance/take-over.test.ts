/** The proxy outlives the agent, and the agent the proxy. */
import assert from 'node:assert/strict';
import { createServer, type ServerResponse } from 'node:http';
import { after, test } from 'node:test';
import { Drift } from '../../base/core/index.ts';
import { proxyComparisons } from '../../features/l7/index.ts';
import { enterOwnNamespace } from '../packets/own-namespace.ts';
import { isLong } from '../support/long.ts';
import { httpSlot, pathOf, ProxyRig, requestText, SILENT, type Talk, until } from '../api/requests-rig.ts';
import { stopProcess } from '../support/stop.ts';

enterOwnNamespace();
const SLOT = 1;
const rig = await ProxyRig.start([SLOT]);
after(() => rig[Symbol.asyncDispose]());
const held: ServerResponse[] = [];
await rig.serve(
  SLOT,
  createServer(({ url }, response) => (url === '/held' ? held.push(response) : response.end())),
);

const allow = (path: string): Promise<void> => rig.engine.apply([httpSlot(SLOT, { path })]);
const statuses = async (talk: Talk): Promise<number[]> => [
  await talk.status('GET /a'),
  await talk.status('GET /b'),
];

async function hold(): Promise<{ talk: Talk; response: ServerResponse }> {
  const talk = rig.connect(SLOT).send(requestText('GET /held'));
  return { talk, response: await until('the request', () => held.pop()) };
}

test('keeps its rules and connections without an engine, and a new engine takes it over', async () => {
  await allow('/a');
  const [talk, { pids }] = [rig.connect(SLOT), rig];
  await rig.reopen();
  assert.deepEqual(await statuses(talk), [200, 403]);
  await allow('/b');
  assert.deepEqual([await statuses(talk), rig.pids], [[403, 200], pids]);
  assert.equal(
    (await rig.record((record) => pathOf(record) === '/b' && record.verdict === 'allowed')).rule,
    1,
  );
});

test('is restarted with the current rules when it dies, and reports that', async () => {
  await allow('/a');
  assert.equal(rig.engine.problem, undefined);
  process.kill(rig.pids[0]!, 'SIGKILL');
  await until('the report', () => rig.engine.problem?.includes('ended unexpectedly'));
  await until('the restart', async () => (await rig.connect(SLOT).status('GET /new')) === 403);
  assert.deepEqual(await statuses(rig.connect(SLOT)), [200, 403]);
  await rig.record((record) => pathOf(record) === '/new');
  process.kill(rig.pids[0]!, 'SIGKILL');
  await allow('/b');
  assert.deepEqual(await statuses(rig.connect(SLOT)), [403, 200]);
});

test('reports the requests from the time without an agent, and no others again', async () => {
  await allow('/a');
  await rig.connect(SLOT).status('GET /before');
  await rig.record((record) => pathOf(record) === '/before');
  await rig.engine.close();
  await rig.connect(SLOT).status('GET /meanwhile');
  rig.records.length = 0;
  await rig.reopen();
  await allow('/a');
  await rig.record((record) => pathOf(record) === '/meanwhile');
  assert.deepEqual(rig.records, []);
});

async function compare(): Promise<string> {
  const drift = new Drift(SILENT, { settleMs: 0, waitMs: 60_000, timeoutMs: 60_000 });
  drift.add(proxyComparisons('the proxy', () => [rig.engine.process!]));
  await drift.compare();
  return `${drift.status().state} ${JSON.stringify(drift.status().details)}`;
}

test('a process that hangs is replaced, and a comparison leaves no trace in one that answers', async () => {
  await allow('/a');
  const { pids } = rig;
  rig.records.length = 0;
  assert.deepEqual([await compare(), rig.pids], ['ok {"differences":0,"repaired":0}', pids]);
  await rig.connect(SLOT).status('GET /last');
  await rig.record((record) => pathOf(record) === '/last');
  assert.deepEqual(rig.records, []);
  await stopProcess(pids[0]!);
  // The regular probe and the comparison share their verdict, and either may replace the process.
  assert.match(await compare(), /^ok \{"differences":0,/);
  await allow('/a');
  assert.deepEqual(await statuses(rig.connect(SLOT)), [200, 403]);
  assert.match(rig.engine.problem ?? '', /stopped answering/);
});

if (isLong)
  test('a new engine replaces a process that hangs', async () => {
    await allow('/a');
    await rig.reopen();
    await stopProcess(rig.pids[0]!);
    await allow('/b');
    assert.deepEqual(await statuses(rig.connect(SLOT)), [403, 200]);
  });

test('stops after the requests in progress', async () => {
  await allow('/held');
  const { talk, response } = await hold();
  const stopped = rig.engine.stop();
  await until('closed listeners', () => rig.proxy.run(['ss', '-Hltn']).stdout === '');
  response.end();
  assert.equal((await talk.response()).status, 200);
  await stopped;
  assert.deepEqual(rig.pids, []);
});
