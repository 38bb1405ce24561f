import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setImmediate } from 'node:timers/promises';
import { monotonicClock } from '../../../base/core/index.ts';
import type { TlsFilter } from '../../../policy/index.ts';
import { type RequestRecord, UNTRUSTED } from '../engine.ts';
import {
  ALL,
  complete,
  completerOf,
  ENDS,
  GET,
  https,
  KEY,
  type NameClause,
  namesIn,
  recordOf,
  slotOf,
  sourcesOf,
} from './slot-completer.test-support.ts';
import { IDLE_MS, MAX_NAMES, SlotCompleter } from './slot-completer.ts';

test('names with equal rules share a site, and only the name of a secret gets it', async () => {
  const slot = await complete(completerOf(ALL), slotOf({ layers: [[https('*.example')]], secrets: ['key'] }));
  assert.deepEqual(namesIn(slot), [['a.example'], ['b.example', 'c.example']]);
  assert.deepEqual(
    slot.sites?.map(({ headers }) => headers),
    [[{ secret: 'key', name: 'X-Key', value: 'K $&1' }], []],
  );
  assert.deepEqual(
    [slot.egress?.filter, slot.intercepted],
    [{ kind: 'tls', layers: [[]] }, ['*.example', 'a.example']],
  );
});

test('a name with a plain allow is neither opened nor refused, and its answers do not wait', async () => {
  const resolved: Record<string, string[]> = { ...ALL };
  const sites = completerOf(resolved);
  const slot = await complete(
    sites,
    slotOf({ layers: [[https('*.example'), { rule: 2, match: 'b.example' }]] }),
  );
  assert.deepEqual(
    [namesIn(slot), slot.intercepted],
    [[['a.example', 'c.example']], ['a.example', 'c.example']],
  );
  for (const name of ['b.example', 'c.example', 'd.example', 'e.test']) resolved[name] = ['192.0.2.9'];
  assert.deepEqual(
    Object.keys(resolved).filter((name) => sites.lacks(name)),
    ['c.example', 'd.example'],
  );
});

test('a secret opens no name that the rules deny, except in audit mode', async () => {
  const filter = { layers: [[{ rule: 1, match: 'b.example' }]], secrets: ['key'] };
  assert.deepEqual(namesIn(await complete(completerOf(ALL), slotOf(filter))), []);
  const [site] = (await complete(completerOf(ALL), slotOf(filter, true))).sites!;
  assert.deepEqual(
    [site?.headers.length, site?.egress],
    [1, { filter: { kind: 'http', layers: [[]] }, isAudited: true }],
  );
});

test('headerMatches get a bound secret only for port 443 of its names', async () => {
  const http = [{ headerMatches: [{ name: 'x', value: 'fallback', secret: { name: 'key' } }] }];
  const valuesIn = async (sites: SlotCompleter, clause: NameClause): Promise<unknown> =>
    /"value":"(.*?)"/.exec(JSON.stringify(await complete(sites, slotOf({ layers: [[clause]] }))))?.[1];
  const sites = completerOf(ALL);
  assert.equal(await valuesIn(sites, https('a.example', http)), KEY.value);
  for (const clause of [https('b.example', http), https('a.example', http, false)]) {
    assert.equal(await valuesIn(sites, clause), undefined);
    assert.match(sites.problems.join(), /secret key is only for TLS to port 443 of a\.example/);
  }
  assert.equal(await valuesIn(completerOf(ALL, []), https('b.example', http)), 'fallback');
});

test('a name is refused if the server would get its secret without TLS', async () => {
  const filter: TlsFilter = {
    kind: 'tls',
    layers: [[{ rule: 1, match: '', inside: { http: GET, ...ENDS } }]],
  };
  const slot = { ...slotOf({ layers: [], secrets: ['key'] }), ingress: { filter, isAudited: false } };
  const sites = completerOf(ALL);
  assert.ok(!JSON.stringify(await complete(sites, slot)).includes('X-Key'));
  assert.match(sites.problems.join(), /a\.example is refused/);
});

test('terminatingTLS tries the narrowest pattern first, and allows nothing without its secret', async () => {
  const clauses = ['', '*.example', 'a.example'].map((match) => ({
    rule: 1,
    match,
    inside: { http: GET, ...ENDS },
  }));
  const slot = slotOf({ layers: [clauses] }, true);
  assert.deepEqual(namesIn(await complete(completerOf({}), slot)), [['a.example'], ['*.example'], ['']]);
  const sites = completerOf({}, []);
  const refusing = await complete(sites, slot);
  assert.deepEqual([refusing.sites, refusing.intercepted], [[], ['', '*.example', 'a.example']]);
  assert.deepEqual(sites.problems, [
    'the secret site of terminatingTLS does not exist on this host, so its rule allows nothing',
  ]);
});

test('a released slot keeps its names without rules and secrets', async () => {
  const sites = completerOf(ALL);
  await complete(sites, slotOf({ layers: [[https('a.example')]], secrets: ['key'] }));
  const names = [{ name: 'a.example', addresses: ['192.0.2.1'], certificate: 'for a.example' }];
  assert.deepEqual((await complete(sites, slotOf({ layers: [] }))).sites, [
    { names, headers: [], origin: {} },
  ]);
});

test('unopened connections need an address of each list, which the engine gets before the answer', async () => {
  const resolved: Record<string, string[]> = { ...ALL };
  const sites = completerOf(resolved);
  const filter = {
    layers: [[https('a.example')]],
    passthroughTo: [['*.example'], ['c.example', 'd.example']],
  };
  assert.deepEqual((await complete(sites, slotOf(filter))).passthroughTo, ['192.0.2.2']);
  resolved['d.example'] = ['192.0.2.3'];
  assert.deepEqual([sites.lacks('c.example'), sites.lacks('d.example')], [false, true]);
  assert.deepEqual((await sites.complete([slotOf(filter)])).slots[0]?.passthroughTo, [
    '192.0.2.2',
    '192.0.2.3',
  ]);
  delete resolved['c.example'];
  assert.deepEqual((await complete(sites, slotOf(filter))).passthroughTo, ['192.0.2.3']);
  assert.equal((await complete(sites, slotOf(filter, true))).passthroughTo, undefined);
});

test('a name that is no longer opened drains only where it may pass unopened', async () => {
  const drained = async (next: Omit<TlsFilter, 'kind'>): Promise<unknown> => {
    const sites = completerOf(ALL);
    await complete(sites, slotOf({ layers: [[https('a.example')]] }));
    await complete(sites, slotOf(next));
    return (await complete(sites, slotOf(next))).draining;
  };
  const layers = [[{ rule: 1, match: 'a.example' }]];
  assert.deepEqual(await drained({ layers }), [{ name: 'a.example', addresses: ['192.0.2.1'] }]);
  assert.equal(await drained({ layers, passthroughTo: [['c.example']] }), undefined);
  assert.equal(await drained({ layers, secrets: ['key'] }), undefined);
  assert.equal(await drained({ layers: [[{ rule: 1, match: 'b.example' }]] }), undefined);
});

const VALUE = 'sk-1234';

function recordsWith(text: string): RequestRecord[] {
  const http = { kind: 'http' as const, method: 'GET', host: 'a.example', path: '/', headers: [] };
  const kafka = { kind: 'kafka' as const, apiKey: 0, apiVersion: 0, clientID: 'c', topics: [] };
  return [
    ...(['method', 'host', 'path'] as const).map((field) => recordOf({ ...http, [field]: text })),
    recordOf({ ...http, headers: [[text, 'a']] }),
    recordOf({ ...http, headers: [['a', text]] }),
    recordOf(http, { serverName: text }),
    recordOf({ kind: 'tls', serverName: text }),
    recordOf({ ...kafka, clientID: text }),
    recordOf({ ...kafka, topics: ['a', text] }),
  ];
}

test("a reported record has a secret's value in no part of its request", () => {
  const sites = completerOf(ALL, [{ ...KEY, value: VALUE }]);
  assert.deepEqual(
    recordsWith(`a${VALUE}b`).map((record) => sites.report(record)),
    recordsWith('a[secret]b'),
  );
});

test("the record of a client that does not trust the certificate gets a hint, and has no secret's value", () => {
  const record = recordOf({ kind: 'tls', serverName: `${VALUE}.example` }, { reason: UNTRUSTED });
  const { request, reason = '' } = completerOf(ALL, [{ ...KEY, value: VALUE }]).report(record);
  assert.deepEqual(request, { kind: 'tls', serverName: '[secret].example' });
  assert.match(reason, /: it needs the authority of the secret/);
});

test('after a secret has changed, reported records have neither its new value nor the former one', () => {
  const secrets = [{ ...KEY, value: VALUE }];
  const sites = completerOf(ALL, secrets);
  secrets[0] = { ...KEY, value: 'sk-5678' };
  sites.review();
  assert.deepEqual(
    recordsWith(`${VALUE} sk-5678`).map((record) => sites.report(record)),
    recordsWith('[secret] [secret]'),
  );
});

test('requests keep the certificate of a name when its wildcard is full, in every batch of records', async (context) => {
  let now = 0;
  context.mock.method(monotonicClock, 'now', () => now);
  const names = Array.from({ length: MAX_NAMES }, (_, at) => `n${at}.example`);
  const resolved = Object.fromEntries(names.map((name) => [name, ['192.0.2.1']]));
  const sites = completerOf(resolved);
  await complete(sites, slotOf({ layers: [[https('*.example')]] }));
  for (const time of [0, IDLE_MS]) {
    now = time;
    for (const serverName of names) sites.report(recordOf({ kind: 'tls', serverName }, { serverName }));
    await setImmediate();
  }
  resolved['new.example'] = ['192.0.2.1'];
  assert.equal(sites.lacks('new.example'), false);
  now += IDLE_MS;
  assert.equal(sites.lacks('new.example'), true);
});

test('all resolved names are listed only at a review, and not at all while no slot needs them', async (context) => {
  const sources = sourcesOf(ALL);
  const listed = context.mock.method(sources.names, 'list').mock;
  const sites = new SlotCompleter(sources);
  await complete(sites, slotOf({ layers: [[{ rule: 1, match: 'a.example' }]] }));
  assert.equal(listed.callCount(), 0);
  const slot = slotOf({ layers: [[https('a.example')]] });
  await complete(sites, slot);
  await sites.complete([slot]);
  assert.equal(listed.callCount(), 1);
});

test('an answer costs no lookup of addresses while no name is intercepted', async (context) => {
  const sources = sourcesOf(ALL);
  const sites = new SlotCompleter(sources);
  await complete(sites, slotOf({ layers: [] }));
  const asked = context.mock.method(sources.names, 'addressesOf').mock;
  assert.deepEqual([sites.lacks('a.example'), asked.callCount()], [false, 0]);
});

test('a name goes on draining when its slot is completed again, and when the rules of the slot are removed', async () => {
  const sites = completerOf(ALL);
  await complete(sites, slotOf({ layers: [[https('a.example')]] }));
  const planned = [slotOf({ layers: [[{ rule: 1, match: 'a.example' }]] })];
  const draining = [{ name: 'a.example', addresses: ['192.0.2.1'] }];
  sites.review();
  await sites.complete(planned);
  assert.deepEqual((await sites.complete(planned)).slots[0]?.draining, draining);
  assert.deepEqual((await complete(sites, slotOf({ layers: [] }))).draining, draining);
});

test('a name that a released slot still intercepts does not drain', async () => {
  const sites = completerOf(ALL);
  await complete(sites, slotOf({ layers: [[https('a.example')]] }));
  assert.equal((await complete(sites, slotOf({ layers: [] }))).draining, undefined);
});

test('a rule on plain HTTP gets the value of its secret', async () => {
  const headerMatches = [{ name: 'x', secret: { name: 'plain' } }];
  const filter = { kind: 'http' as const, layers: [[{ rule: 1, match: { headerMatches } }]] };
  const sites = completerOf({}, [{ name: 'plain', value: 'sesame' }]);
  const slot = await complete(sites, { number: 1, kind: 'http', egress: { filter, isAudited: false } });
  assert.match(JSON.stringify(slot), /"value":"sesame"/);
});

test('an intercepted name outside every wildcard is listed, so that it cannot pass at another address', async () => {
  const resolved = { 'a.example': ['192.0.2.1'], 'a.test': ['192.0.2.2'] };
  const layers = [[https('*.example'), https('*.test'), { rule: 2, match: 'b.test' }]];
  const slot = await complete(completerOf(resolved), slotOf({ layers }));
  assert.deepEqual(slot.intercepted, ['*.example', 'a.test']);
});

test('no certificate is signed for a name whose rules lack their secret', async (context) => {
  const sources = sourcesOf(ALL, []);
  const signed = context.mock.method(sources.authority, 'certificateFor').mock;
  const clause = https('a.example');
  const inside = { ...clause.inside!, originatingTLS: { name: 'missing' } };
  const slot = await complete(new SlotCompleter(sources), slotOf({ layers: [[{ ...clause, inside }]] }));
  assert.deepEqual([namesIn(slot), signed.callCount()], [[], 0]);
});
