/** What is read from the responses of CrowdSec's local API, and what the bouncer makes of single decisions. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { test, type TestContext } from 'node:test';
import { temporaryFolder } from '../../../base/core/folder.test-support.ts';
import { silentLog } from '../../../base/core/index.ts';
import { type Host, startHost } from '../host.test-support.ts';
import { prefixText } from '../prefix.ts';
import { Bouncer } from './bouncer.ts';
import { listBans, type LocalApi, pullDecisions } from './local-api.ts';

const [A, B] = ['20.0.0.1', '20.0.0.2'];
const { signal } = new AbortController();
const ban = (value: string, duration = '1h', id = 1): object => ({
  id,
  type: 'ban',
  scope: 'Ip',
  value,
  duration,
});

/** A number is a status, a text is a body as it is, and anything else is sent as JSON. */
interface Crowdsec extends Record<'stream' | 'list', unknown> {
  api: LocalApi;
  requests: string[];
}

async function serve(context: TestContext): Promise<Crowdsec> {
  const server = createServer(({ url = '', headers }, response) => {
    crowdsec.requests.push(url.replace('/v1/decisions', '').replace('scopes=ip,range', ''));
    const answer =
      headers['x-api-key'] === 'key' ? crowdsec[url.includes('stream') ? 'stream' : 'list'] : 403;
    if (typeof answer === 'number') response.writeHead(answer).end();
    else response.end(typeof answer === 'string' ? answer : JSON.stringify(answer));
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  context.after(() => void server.close());
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  const api = { url, keyFile: join(temporaryFolder(), 'key'), userAgent: 'test' };
  writeFileSync(api.keyFile, 'key\n');
  const crowdsec: Crowdsec = { api, requests: [], stream: { new: null, deleted: null }, list: null };
  return crowdsec;
}

test('only real bans of addresses and ranges count, with their time left', async (context) => {
  const crowdsec = await serve(context);
  crowdsec.list = [
    ban(A, '3h59m58.5s', 7),
    { ...ban('30.0.0.0/8', '-1m500ms'), type: 'BAN', scope: 'Range', simulated: false, id: undefined },
    ...[{ type: 'captcha' }, { scope: 'Country' }, { simulated: true }, { value: 'DE' }].map((other) => ({
      ...ban(B),
      ...other,
    })),
    null,
  ];
  const bans = await listBans(crowdsec.api, 0, signal);
  assert.deepEqual(
    bans?.map(({ id, prefix, seconds }) => [id, prefixText(prefix), seconds]),
    [
      [7, A, 14_398.5],
      [0, '30.0.0.0/8', -60.5],
    ],
  );
  await listBans(crowdsec.api, 7, signal);
  assert.deepEqual(crowdsec.requests, ['?', '?&id_gt=7']);
});

test('a server without the list has none, which differs from an empty one', async (context) => {
  const crowdsec = await serve(context);
  for (const [list, expected] of [
    [404, undefined],
    [{ new: [] }, undefined],
    [null, []],
  ] as const) {
    crowdsec.list = list;
    assert.deepEqual(await listBans(crowdsec.api, 0, signal), expected);
  }
});

test('each failure has its reason', async (context) => {
  const crowdsec = await serve(context);
  const pull = (): Promise<unknown> => pullDecisions(crowdsec.api, false, signal);
  for (const [stream, reason] of [
    [401, /refuses the key/],
    [403, /refuses the key/],
    [404, /status 404$/],
    [500, /status 500, for a reason in CrowdSec's log$/],
    ...['{"new":[', 'null', '5', '{"new":[]}', '{"deleted":[]}'].map(
      (body) => [body, /not a complete stream/] as const,
    ),
  ] as const) {
    crowdsec.stream = stream;
    await assert.rejects(pull(), reason);
  }
  crowdsec.list = '[{';
  await assert.rejects(listBans(crowdsec.api, 0, signal), /not a complete list/);
  await assert.rejects(pullDecisions(crowdsec.api, false, AbortSignal.abort()), /aborted/);
  writeFileSync(crowdsec.api.keyFile, 'api_key: key');
  await assert.rejects(pull(), /must contain the key and nothing else/);
});

/** `poll` lets some seconds pass first, and returns the requests that it has made. */
async function follow(context: TestContext) {
  const [crowdsec, { host, lists }] = [await serve(context), await startHost(context)];
  const bouncer = new Bouncer({ api: crowdsec.api, store: lists.store, log: silentLog });
  const poll = async (seconds = 2): Promise<string[]> => {
    host.clock.uptime += seconds;
    await bouncer.poll(signal);
    return crowdsec.requests.splice(0);
  };
  return { crowdsec, host, lists, bouncer, poll };
}

const secondsLeft = ({ stored, clock }: Host): number[] =>
  Array.from(stored.get('crowdsec').entries, ([, until]) => until - clock.uptime);
const STREAM = '/stream?startup=false&';

test('the stream adds and lengthens bans, but neither shortens one nor adds one that has ended', async (context) => {
  const { crowdsec, host, poll } = await follow(context);
  crowdsec.list = [ban(A, '100s'), ban(B, '-5s')];
  await poll();
  assert.deepEqual(secondsLeft(host), [100]);
  crowdsec.list = null;
  const before = host.stored.get('crowdsec');
  crowdsec.stream = { new: [ban(A, '50s'), ban(A, '99s'), ban(B, '-5s')], deleted: [] };
  await poll();
  assert.equal(host.stored.get('crowdsec'), before, 'nothing was written');
  crowdsec.stream = { new: [ban(A, '200s'), ban(B, '5s')], deleted: [] };
  await poll();
  assert.deepEqual(secondsLeft(host), [200, 5]);
});

test('a ban that ends early is lifted, unless its address has another one', async (context) => {
  const { crowdsec, host, poll } = await follow(context);
  crowdsec.list = [ban(A), ban(B)];
  await poll();
  await poll();
  crowdsec.stream = { new: [], deleted: [ban('30.0.0.1', '-1s')] };
  assert.deepEqual(await poll(), [STREAM]);
  crowdsec.list = [ban(B)];
  crowdsec.stream = { new: [], deleted: ['30.0.0.1', A, B].map((each) => ban(each, '-1s')) };
  await poll();
  assert.deepEqual(host.inForce, [B]);
});

test('the list is read every ten seconds, after a series of many bans, and whole each quarter of an hour', async (context) => {
  const { crowdsec, poll } = await follow(context);
  crowdsec.list = [ban(A, '1h', 5)];
  const [catchUp, quiet] = [[STREAM, '?&id_gt=5'], crowdsec.stream];
  assert.deepEqual(
    [await poll(), await poll(), await poll(), await poll(8)],
    [['?'], catchUp, [STREAM], catchUp],
  );
  crowdsec.stream = { new: Array.from({ length: 20 }, () => ban(B)), deleted: [] };
  assert.deepEqual([await poll(), await poll()], [[STREAM], [STREAM]]);
  crowdsec.stream = quiet;
  assert.deepEqual([await poll(), await poll(900)], [catchUp, ['?']]);
});

test('with only the stream, an empty one lifts no ban, but one with deletions does', async (context) => {
  const { crowdsec, host, bouncer, poll } = await follow(context);
  const { url } = crowdsec.api;
  crowdsec.list = 404;
  assert.equal(bouncer.status().message, `no decisions from ${url}: no response yet; 0 bans still in force`);
  await poll();
  assert.deepEqual(bouncer.status(), { state: 'ok', message: `0 bans from ${url}` });
  crowdsec.stream = { new: [ban(A)], deleted: [] };
  await poll();
  assert.deepEqual(await poll(60), [STREAM], 'it does not ask for the list again and again');
  crowdsec.stream = { new: [], deleted: [] };
  await poll(900);
  assert.match(bouncer.status().message, /no decisions at all.*; 1 ban still in force/);
  crowdsec.stream = { new: [], deleted: [ban(A, '-1s')] };
  await poll();
  assert.deepEqual([bouncer.status().state, host.inForce], ['ok', []]);
});
