import assert from 'node:assert/strict';
import { test } from 'node:test';
import { UNTRUSTED } from '../engine.ts';
import { stoppedClock } from '../../../base/process/process.test-support.ts';
import {
  ALL,
  complete,
  https,
  namesIn,
  recordOf,
  completerOf,
  slotOf,
  sourcesOf,
} from './slot-completer.test-support.ts';
import { IDLE_MS, MAX_NAMES, InterceptedNames, SlotCompleter } from './slot-completer.ts';

const WILDCARD = slotOf({ layers: [[https('*.example')]] });
const NAMES = Array.from({ length: MAX_NAMES }, (_, at) => `n${at}.example`);

test('only slots that open resolved names are due again, after a minute', async (context) => {
  const advance = stoppedClock(context);
  const [opening, plain] = [completerOf(ALL), completerOf(ALL)];
  assert.equal(plain.isDue, true);
  await complete(opening, WILDCARD);
  await complete(plain, slotOf({ layers: [[{ rule: 1, match: 'a.example' }]] }));
  advance(59_999);
  assert.equal(opening.isDue, false);
  advance(1);
  assert.deepEqual([opening.isDue, plain.isDue], [true, false]);
});

test('a name that one of several slots opens has a site in that one alone', async () => {
  const slots = ['a.example', 'b.example'].map((name, at) => ({
    ...slotOf({ layers: [[https(name)]] }),
    number: 513 + at,
  }));
  assert.deepEqual((await completerOf(ALL).complete(slots)).slots.map(namesIn), [
    [['a.example']],
    [['b.example']],
  ]);
});

test('a name without addresses has no site, and its answer does not wait', async () => {
  const resolved: Record<string, string[]> = { ...ALL, 'b.example': [] };
  const sites = completerOf(resolved);
  assert.deepEqual(namesIn(await complete(sites, WILDCARD)), [['a.example', 'c.example']]);
  assert.equal(sites.lacks('b.example'), false);
});

test('an answer waits until the engine has loaded its addresses', async () => {
  const sites = completerOf(ALL);
  const { onLoaded } = await sites.complete([
    WILDCARD,
    { ...slotOf({ layers: [[]], passthroughTo: [['c.example']] }), number: 514 },
  ]);
  assert.deepEqual([sites.lacks('a.example'), sites.lacks('c.example')], [true, true]);
  onLoaded();
  assert.deepEqual([sites.lacks('a.example'), sites.lacks('c.example')], [false, false]);
});

test('an unopened connection needs an address that is in each of three lists', async () => {
  const passthroughTo = [['*.example'], ['*.example'], ['c.example']];
  assert.deepEqual(
    (await complete(completerOf(ALL), slotOf({ layers: [[]], passthroughTo }))).passthroughTo,
    ['192.0.2.2'],
  );
});

test('a name is refused and reported if the authority cannot sign its certificate', async () => {
  const sources = sourcesOf(ALL);
  const certificateFor = (): Promise<string> => Promise.reject(new Error('the disk is full'));
  const sites = new SlotCompleter({ ...sources, authority: { ...sources.authority, certificateFor } });
  const { intercepted, sites: none } = await complete(sites, WILDCARD);
  assert.deepEqual([intercepted, none], [['*.example'], []]);
  assert.deepEqual(sites.problems, ['names without a certificate are refused: the disk is full']);
});

test('a name keeps its certificate while it has requests, and a full wildcard is reported', async (context) => {
  const advance = stoppedClock(context);
  const resolved: Record<string, string[]> = {};
  const sites = completerOf(resolved);
  const answer = (name: string): boolean => ((resolved[name] = ['192.0.2.1']), sites.lacks(name));
  const request = (serverName: string): unknown =>
    sites.report(recordOf({ kind: 'tls', serverName }, { serverName }));
  await complete(sites, WILDCARD);
  for (const name of NAMES) answer(name);
  await complete(sites, WILDCARD);
  request('n0.example');
  assert.equal(answer('new.example'), false);
  assert.deepEqual(sites.problems, ['new names of *.example are refused, because 256 of them are in use']);
  await Promise.resolve();
  advance(IDLE_MS);
  for (const name of ['unresolved.example', ...NAMES.slice(0, -1)]) request(name);
  assert.equal(answer('new.example'), true);
  const names = namesIn(await complete(sites, WILDCARD)).flat();
  assert.deepEqual(
    NAMES.filter((name) => !names.includes(name)),
    NAMES.slice(-1),
  );
});

test('a name loses its certificate when its pattern goes, or when it is no longer opened', () => {
  const names = new InterceptedNames(() => 0);
  const resolved = new Set([...NAMES, 'a.test', 'b.test', 'new.example']);
  names.follow(new Set(['*.example', '*.test', 'unresolved.test']), resolved, () => true);
  for (const name of NAMES) names.use(name);
  assert.deepEqual([names.use('n0.example'), names.full], [true, []]);
  assert.deepEqual(
    [names.use('new.example'), names.full, names.all.length],
    [false, ['*.example'], MAX_NAMES + 2],
  );
  names.follow(new Set(['*.test']), resolved, (name) => name !== 'b.test');
  assert.deepEqual([names.all, names.full, names.use('a.other')], [['a.test'], [], false]);
});

test("a client that rejects a certificate of weir's authority is pointed to the bundle, and other records stay", async () => {
  const sites = completerOf(ALL);
  await complete(sites, WILDCARD);
  const handshake = { kind: 'tls', serverName: 'a.example' } as const;
  assert.match(
    sites.report(recordOf(handshake, { reason: UNTRUSTED })).reason ?? '',
    /: point the program to \/bundle\.crt,/,
  );
  const request = { kind: 'http' as const, method: 'GET', host: '', path: '/', headers: [] };
  for (const record of [recordOf(handshake, { reason: 'other' }), recordOf(request, { reason: UNTRUSTED })])
    assert.deepEqual(sites.report(record), record);
});
