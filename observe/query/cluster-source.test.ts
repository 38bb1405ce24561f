import assert from 'node:assert/strict';
import { test, type TestContext } from 'node:test';
import type { api } from '../../base/core/index.ts';
import { FlowLog } from '../flows/flow-log.ts';
import { occurrenceAt } from '../occurrence.ts';
import { sampleFlow } from '../hubble/sample.test-support.ts';
import { ClusterFlows } from './cluster-source.ts';
import type { OlderDenials } from './pages.ts';

const START = Date.parse('2100-01-01T00:00:00Z');
const timeAt = (ms: number): string => new Date(START + ms).toISOString().replace('Z', '000000Z');

/** Hosts whose questions travel as JSON. A host without handlers does not answer. */
class Hosts {
  readonly handlers = new Map<string, Map<string, (body: never) => unknown>>();
  readonly #names: string[];

  constructor(...names: string[]) {
    this.#names = names;
  }

  start(
    node: string,
    capacity?: number,
    denials: number[] = [],
  ): { log: FlowLog; source: ClusterFlows; add(...times: number[]): void } {
    const [log, own] = [new FlowLog(capacity), new Map<string, (body: never) => unknown>()];
    this.handlers.set(node, own);
    const ask = async (to: string, question: string, body: unknown): Promise<unknown> => {
      const handler = this.handlers.get(to)?.get(question);
      if (handler === undefined) throw new Error('no answer');
      return JSON.parse(JSON.stringify(await handler(JSON.parse(JSON.stringify(body)) as never)));
    };
    const questions = {
      others: this.#names.filter((name) => name !== node),
      handle: own.set.bind(own),
      ask,
      roundTripTo: () => 0,
    };
    const older: OlderDenials = async (_time, count, matches) =>
      denials
        .map((ms) => sampleFlow({ node, time: timeAt(ms) }))
        .filter(matches)
        .slice(-count);
    const source = new ClusterFlows({
      log,
      older,
      node,
      questions,
      version: '1',
      addressOf: () => undefined,
    });
    const { time: _time, summary: _summary, ...kind } = sampleFlow({ node });
    const add = (...times: number[]): void => {
      for (const ms of times) log.add(kind, occurrenceAt(START + ms, 4242));
    };
    return { log, source, add };
  }
}

function brief(record: api.FlowRecord): string | number {
  if (record.type === 'lost') return `lost ${record.count}`;
  return record.type === 'host' ? `${record.node} ${record.state}` : Date.parse(record.time) - START;
}

async function all(source: ClusterFlows, query: api.FlowQuery): Promise<(string | number)[]> {
  const records: api.FlowRecord[] = [];
  for await (const batch of source.observe(query, new AbortController().signal)) records.push(...batch);
  return records.map(brief);
}

/** Returns a function that waits for the next records. */
function follow(t: TestContext, source: ClusterFlows, last: number): (count: number) => Promise<unknown[]> {
  const ended = new AbortController();
  t.after(() => ended.abort());
  const batches = source.observe({ follow: true, last }, ended.signal)[Symbol.asyncIterator]();
  const read: api.FlowRecord[] = [];
  return async (count) => {
    while (read.length < count) read.push(...((await batches.next()).value as api.FlowRecord[]));
    return read.splice(0, count).map(brief);
  };
}

test('the flows of all hosts are merged by time, and counts apply to the result', async () => {
  const hosts = new Hosts('a', 'b');
  const [a, b] = [hosts.start('a'), hosts.start('b')];
  const times = Array.from({ length: 3_000 }, (_, ms) => ms);
  for (const ms of times) (ms % 3 === 0 ? a : b).add(ms);
  assert.deepEqual(await all(a.source, {}), times);
  assert.deepEqual(await all(a.source, { last: 1_700 }), times.slice(-1_700));
  assert.deepEqual(await all(a.source, { first: 4 }), [0, 1, 2, 3]);
  assert.deepEqual(await all(a.source, { last: 0 }), []);
  assert.deepEqual(await all(a.source, { last: 2, scope: 'local' }), [2_994, 2_997]);
  assert.deepEqual(await all(a.source, { since: timeAt(5), until: timeAt(7) }), [5, 6, 7]);
  assert.deepEqual(await all(a.source, { last: 2, until: timeAt(7), deny: [{ nodeName: ['a'] }] }), [5, 7]);
});

test('a host that does not answer is named', async () => {
  const a = new Hosts('a', 'b').start('a');
  a.add(1);
  assert.deepEqual(await all(a.source, {}), ['b unavailable', 1]);
  const states = (await a.source.hosts('cluster')).map(({ node, state, kept }) => `${node} ${state} ${kept}`);
  assert.deepEqual(states, ['a connected 1', 'b unavailable 0']);
});

test('following continues when a host stops and starts again', async (t) => {
  const hosts = new Hosts('a', 'b');
  const [a, b] = [hosts.start('a'), hosts.start('b')];
  b.add(1, 2);
  const next = follow(t, a.source, 1);
  assert.deepEqual(await next(1), [2]);
  b.add(3);
  assert.deepEqual(await next(1), [3]);
  hosts.handlers.delete('b');
  assert.deepEqual(await next(1), ['b unavailable']);
  hosts.start('b').add(4);
  assert.deepEqual(await next(2), ['b connected', 4]);
});

test('a host that hangs is named, and the others are still followed', async (t) => {
  const hosts = new Hosts('a', 'b');
  const a = hosts.start('a');
  hosts.handlers.set('b', new Map([['flows', () => new Promise(() => {})]]));
  a.add(1);
  const next = follow(t, a.source, 5);
  assert.deepEqual(await next(1), [1]);
  a.add(2);
  assert.deepEqual(new Set(await next(2)), new Set([2, 'b unavailable']));
});

test('a slow reader learns how many flows it has missed', async (t) => {
  const a = new Hosts('a').start('a', 2);
  a.add(1);
  const next = follow(t, a.source, 1);
  assert.deepEqual(await next(1), [1]);
  a.add(2, 3, 4, 5, 6);
  assert.deepEqual(await next(3), ['lost 3', 5, 6]);
  a.log.lost += 7;
  assert.deepEqual(await next(1), ['lost 7']);
});

test('lost events are reported only for the part of the log that is read', async () => {
  const a = new Hosts('a').start('a');
  a.add(1);
  a.log.lost = 5;
  a.add(2, 3);
  assert.deepEqual(await all(a.source, {}), ['lost 5', 1, 2, 3]);
  assert.deepEqual(await all(a.source, { last: 1 }), [3]);
});

test('denials from the history come before the flows that a host still has, each once', async () => {
  const hosts = new Hosts('a', 'b');
  const [a, b] = [hosts.start('a', 2, [1, 3, 6]), hosts.start('b')];
  a.add(3, 5, 6);
  b.add(2, 4);
  assert.deepEqual(await all(b.source, {}), [1, 2, 3, 4, 5, 6]);
  assert.deepEqual(await all(b.source, { last: 4 }), [3, 4, 5, 6]);
  assert.deepEqual(await all(a.source, { since: timeAt(2), scope: 'local' }), [3, 5, 6]);
});

test('a scan of the host overwrites only its own flows, and queries skip the gap', async () => {
  const { log, source, add } = new Hosts('a').start('a', 4);
  const { time: _time, summary: _summary, ...kind } = sampleFlow({ node: 'a', reasonCode: 242 });
  const scan = { ...kind, source: { ip: '198.51.100.7', identity: 2, labels: ['reserved:world'] } };
  add(1, 2);
  for (let ms = 3; ms < 20_000; ms++) log.add(scan, occurrenceAt(START + ms, 4242));
  add(20_000);
  const flows = await all(source, {});
  assert.deepEqual([flows.length, flows.slice(0, 3), flows.at(-1)], [4_099, [1, 2, 15_904], 20_000]);
  assert.deepEqual((await all(source, { last: 4_098 })).slice(0, 2), [2, 15_904]);
  assert.deepEqual(await all(source, { since: timeAt(19_999) }), [19_999, 20_000]);
});
