import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { InterceptedGroup, InterceptedName, Slot } from '../engine.ts';
import { PEM } from './example.test-support.ts';
import { authorityFile, keyPairFile } from './pem.ts';
import { type InterceptionPlan, InterceptionPlanner } from './interception-plan.ts';
import { Memo } from './plan-cache.ts';

const CERTIFICATE = /-----BEGIN CERTIFICATE[^]*?END CERTIFICATE-----\n/.exec(PEM)![0];
/** The same key with another chain. */
const OTHER = PEM + CERTIFICATE;
const REFUSES = 'the HTTP proxy refuses connections for';
const planner = new InterceptionPlanner();

const named = (name: string, addresses = ['192.0.2.1'], certificate = PEM): InterceptedName => ({
  name,
  addresses,
  certificate,
});
const pattern = (name: string, certificate = PEM): InterceptedName => ({ name, certificate });
const siteOf = (...names: InterceptedName[]): InterceptedGroup => ({ names, headers: [], origin: {} });
const slotOf = (...sites: InterceptedGroup[]): Slot => ({ number: 513, kind: 'tls', sites });

function plan(...slots: Slot[]): InterceptionPlan {
  return planner.plan(slots, PEM);
}

/** Returns the lines of a map with only the last part of each value: the listener or the refusal. */
function listeners({ maps }: InterceptionPlan, map = 'names.map'): string[] {
  return maps.get(map)!.map((line) => line.replace(/ .*\//, ' ').replace(/\w+\.pem$/, 'own'));
}

test('an address of a name leads to the first site that has it, and a name behind a pattern to none', () => {
  const first = siteOf(named('a.example', ['192.0.2.1', 'FD00:0::1', 'no address']), named('bad name'));
  const second = siteOf(
    named('a.example', ['192.0.2.1', '192.0.2.2'], OTHER),
    pattern('*.test'),
    pattern('*.org'),
  );
  const third = siteOf(named('a.test'), named('b.example'), pattern(''), named('c.example'));
  assert.deepEqual(listeners(plan(slotOf(first, siteOf(), second, third))), [
    '513/a.example/192.0.2.1 list0',
    '513/a.example/fd00::1 list0',
    '513/a.example/192.0.2.2 list1',
    '513/b.example/192.0.2.1 list0',
  ]);
});

test('a name is in one list for each of its certificates, and in that of a slot that can end TLS', () => {
  const slots = [PEM, OTHER, PEM].map((pem, at) => ({
    ...slotOf(siteOf(named('a', undefined, pem))),
    number: 863 + at,
  }));
  const result = plan(...slots);
  const [own, other] = [PEM, OTHER].map((pem) => new Map([['a', keyPairFile(pem, 'a')]]));
  assert.deepEqual(listeners(result), [
    '863/a/192.0.2.1 list0',
    '864/a/192.0.2.1 list1',
    '865/a/192.0.2.1 list0',
  ]);
  assert.deepEqual(
    [result.lists, result.slotLists, result.certificates],
    [[own, other], new Map([[865, own]]), []],
  );
});

test('denied names come before the patterns of sites, and these before the names that are refused', () => {
  const denied = [{ name: 'd' }, { name: 'p', method: 'GET' }].map((match) => ({
    rule: 1,
    match: { text: '', ...match },
  }));
  const egress = { filter: { kind: 'tls' as const, layers: [], denied }, isAudited: false };
  const result = plan({
    ...slotOf(siteOf(pattern('s'), pattern('*'), pattern(''))),
    egress,
    intercepted: ['o'],
  });
  const ends = [
    String.raw`d\n denied`,
    String.raw`s\n own`,
    String.raw`[^\n]++\n own`,
    ' own',
    String.raw`o\n refused`,
  ];
  assert.deepEqual(listeners(result, 'patterns.map'), [
    ...ends.map((end) => String.raw`\A513\n${end}`),
    '^ -',
  ]);
  assert.deepEqual(result.certificates, [keyPairFile(PEM)]);
});

test('a site that cannot be served safely is refused, with a reason that has no key', () => {
  const site = siteOf(named('a'));
  const cases: [InterceptedGroup, string][] = [
    [
      { names: site.names, headers: [{ secret: 's', name: 'x', value: 'v' }] },
      'a secret needs TLS to the server',
    ],
    [{ ...site, origin: { authority: 'none' } }, 'there is no authority to verify the server with'],
    [{ ...site, origin: { client: CERTIFICATE } }, 'its client certificate or key is not valid, or too weak'],
    [siteOf(named('a', undefined, CERTIFICATE)), 'its certificate or key is not valid, or too weak'],
  ];
  for (const [each, reason] of cases) {
    const result = plan(slotOf(each));
    assert.deepEqual(
      [listeners(result), result.problems],
      [['513/a/192.0.2.1 refused'], [`${REFUSES} a: ${reason}`]],
    );
  }
  assert.match(plan(slotOf(siteOf(pattern('', '')))).problems.join(), /for any name: its certificate/);
});

test('without roots, neither an HTTP slot nor a draining name gets TLS to its server', () => {
  const draining = ['a', 'bad name'].map((name) => ({ name, addresses: ['192.0.2.1'] }));
  const slots: Slot[] = [
    { number: 1, kind: 'http', origin: {}, intercepted: ['ignored'] },
    { ...slotOf(), origin: {}, draining },
  ];
  const { maps, spareOrigins } = new InterceptionPlanner().plan(slots, '');
  assert.deepEqual(
    [maps.get('origins.map'), maps.get('names.map'), maps.get('patterns.map'), spareOrigins],
    [['1 refused'], [], ['^ -'], []],
  );
  const result = plan(...slots);
  const [roots] = result.spareOrigins;
  assert.deepEqual(
    [listeners(result), result.origins],
    [[`513/a/192.0.2.1/draining ${roots?.name}`], [roots]],
  );
  assert.deepEqual(roots, { name: roots?.name, authority: authorityFile(PEM) });
});

test('the maps of rules do not depend on the order of sites, and a new name changes none of them', () => {
  const sites = Array.from('abcdefgh', (name) => ({
    ...siteOf(named('a')),
    headers: [{ secret: name, name: 'x', value: name }],
  }));
  const rules = (slot: Slot): unknown =>
    [...plan(slot).maps].filter(([name]) => /^(site|secrets)/.test(name));
  assert.deepEqual(
    rules(slotOf(...sites.toReversed(), { ...sites[0]!, names: [named('b')] })),
    rules(slotOf(...sites)),
  );
});

test('a secret for all requests of a site is found by the ID of its rules, and one for some paths by patterns', () => {
  const secret = { secret: 's', name: 'x', value: 'hush' };
  const mapsWithValue = ({ maps }: InterceptionPlan): string[] =>
    [...maps].flatMap(([name, lines]) => (lines.join().includes('=aHVzaA.') ? name : []));
  const fixed = plan(slotOf({ ...siteOf(named('a')), headers: [secret] }));
  const [, id] = / [^/]+\/(\w+)/.exec(fixed.maps.get('names.map')!.join())!;
  assert.deepEqual(mapsWithValue(fixed), ['secrets.map']);
  assert.match(fixed.maps.get('secrets.map')!.join(), new RegExp(`^${id} \\S+$`));
  const limited = plan(slotOf({ ...siteOf(named('a')), headers: [{ ...secret, paths: [{ path: '/v1' }] }] }));
  assert.match(mapsWithValue(limited).join(), /^site\d\.map$/);
  assert.deepEqual(plan(slotOf(siteOf(named('a')))).maps.get('secrets.map'), []);
});

test('a file gets only valid certificates, and a key pair only if it fits into a command', () => {
  const invalid = '-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n';
  assert.equal(authorityFile(invalid + OTHER)?.text, CERTIFICATE);
  for (const pem of ['', CERTIFICATE, PEM + CERTIFICATE.repeat(150)])
    assert.equal(keyPairFile(pem), undefined);
});

test('a result is kept as long as each round asks for it', () => {
  const memo = new Memo<number>();
  const values = [true, true, false, true].flatMap((isAsked, round) => {
    memo.nextRound();
    return isAsked ? memo.get('key', () => round) : [];
  });
  assert.deepEqual(values, [0, 0, 3]);
});

test('an expected name has its certificate in the first list, and no connection is led to it', () => {
  const expected = new Map([
    ['a', PEM],
    ['b', PEM],
    ['invalid', 'no certificate'],
  ]);
  const [before, after] = [[], [slotOf(siteOf(named('b')))]].map((slots) =>
    planner.plan(slots, PEM, expected),
  );
  const list = ['a', 'b'].map((name) => [name, keyPairFile(PEM, name)]);
  assert.deepEqual([[...before!.lists[0]!], listeners(before!), before!.problems], [list, [], []]);
  assert.deepEqual([[...after!.lists[0]!], listeners(after!)], [list, ['513/b/192.0.2.1 list0']]);
});

test("an expected certificate does not replace the one of a name's site", () => {
  const { lists } = planner.plan([slotOf(siteOf(named('a', undefined, OTHER)))], PEM, new Map([['a', PEM]]));
  assert.deepEqual(lists, [new Map([['a', keyPairFile(OTHER, 'a')]])]);
});

test('an expected name that is no server name gets no list', () => {
  assert.deepEqual(planner.plan([], PEM, new Map([['bad name', PEM]])).lists, []);
});
