/** Rules that HAProxy cannot enforce as they are written must deny more, never less. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import {
  AMBIGUOUS_PATH,
  type HeaderMatch,
  type HttpRule,
  type RequestFilter,
} from '../../../policy/index.ts';
import type { SecretHeader, Slot, SlotSide } from '../engine.ts';
import { httpBranch, serverNameBranch } from './branch.ts';
import { changeLines, refusal, REFUSALS, SINGLE, token, TOKEN } from './changes.ts';
import { denialPatterns, searchPatterns } from './denials.ts';
import { joinMaps, slotLines } from './maps.ts';

const GET = { method: 'GET' };
const KEY = { secret: 'key', name: 'X-Key', value: 'v' };

function http(
  rules: HttpRule[][],
  more: Partial<RequestFilter & { kind: 'http' }> = {},
  isAudited = false,
): SlotSide {
  const layers = rules.map((layer) => layer.map((match, at) => ({ rule: at + 1, match })));
  return { filter: { kind: 'http', layers, ...more }, isAudited };
}

/** Returns the results of a slot's lines, in the order in which HAProxy tries them, and its problems. */
function resultsOf(sides: Partial<Slot>): string[] {
  const { matches, defaults, problems } = slotLines({ number: 1, kind: 'http', ...sides });
  return [
    ...[...matches, ...defaults].map((line) => line.slice(line.lastIndexOf(' ') + 1).replace(/\\\d$/, '')),
    ...problems,
  ];
}

const denying = (...entries: object[]) => ({
  denied: entries.map((entry) => ({ rule: 9, match: { text: 'a', name: 'a.example', ...entry } })),
});

test("a denial suggests an item of weir.egress only for the client's own enforced rules on known hosts", () => {
  const cases: [Partial<Slot>, string[]][] = [
    [{ egress: http([[GET]]) }, ['Aae1', 'Sde1', 'Dde1']],
    [{ ingress: http([[GET]]) }, ['Aai1', 'Ddi1']],
    [{ egress: http([[GET]], {}, true) }, ['Oae1', 'Oue1']],
    [{ egress: { ...http([[GET]]), isLimited: true } }, ['Aae1', 'Dde1']],
    [{ egress: http([[]]) }, ['Dde0']],
    [{ egress: http([[GET, {}]]) }, ['Oae1', 'Oae2']],
    [{ egress: http([[{ host: 'a' }]]) }, ['Oae1', 'Sde1', 'Dde1']],
    [{ egress: http([[{ host: 'a' }, { host: 'b', ...GET }]]) }, ['Aae1', 'Sde1', 'Dde1']],
  ];
  for (const [sides, expected] of cases) assert.deepEqual([...new Set(resultsOf(sides))], expected);
  const hosts = Array.from({ length: 200 }, (_, at) => ({ host: `${at}-${'a'.repeat(40)}` }));
  assert.equal(
    resultsOf({ egress: http([hosts]) }).includes('Sde1'),
    false,
    'so many hosts do not fit into a line',
  );
});

test('a connection may leave HTTP only if no enforced rule or denial looks at more than the host', () => {
  assert.deepEqual(resultsOf({ egress: http([], denying({})) }), ['Nae0', 'Dde9:YQ', 'Dde9', 'Oae0']);
  assert.equal(resultsOf({ egress: http([], denying({}, GET)) }).at(-1), 'Aae0');
  assert.deepEqual(resultsOf({ egress: http([], denying(GET), true) }), ['Nae0', 'Nue9', 'Nue9', 'Oae0']);
  assert.deepEqual(resultsOf({ egress: http([]), ingress: http([[GET]]) }), ['Aai1', 'Nae0', 'Ddi1']);
});

test('too many layers, too large denials and rules on Kafka deny every request, and a slot without sides has no lines', () => {
  const layers = [[{}], [{}], [{}], [{}]];
  assert.equal(resultsOf({ egress: http(layers) }).at(-1), 'Oae1');
  assert.deepEqual(resultsOf({ egress: http(layers, denying({})) }).slice(-2), [
    'Dde0',
    '5 sets of egress rules restrict the same requests, so all are denied; at most 4 can',
  ]);
  const many = Array.from({ length: 200 }, (_, at) => ({ name: `${at}.${'long.'.repeat(40)}example` }));
  assert.deepEqual(resultsOf({ egress: http([], denying(...many)) }), [
    ...['Dde9', 'Oae0'],
    'the entries of a label weir.egress-deny are too large together, so they deny every request',
  ]);
  const kafka: SlotSide = { filter: { kind: 'kafka', layers: [[{ rule: 1, match: {} }]] }, isAudited: false };
  assert.deepEqual([resultsOf({ ingress: kafka }), resultsOf({})], [['Ddi0'], []]);
  const slot: Slot = { number: 897, kind: 'kafka', ingress: kafka };
  assert.deepEqual([...joinMaps(new Map([[slot, slotLines(slot)]])).values()].flat().length, 1);
});

test('other protocols than TLS are denied by the first enforced side whose names are only for TLS', () => {
  const side = (rule: number, isAudited: boolean): SlotSide => ({
    filter: { kind: 'tls', layers: [[{ rule, match: 'a', isTlsOnly: true }]] },
    isAudited,
  });
  const ofOthers = (sides: Partial<Slot>): unknown =>
    slotLines({ number: 513, kind: 'tls', ...sides }).defaults.flatMap(
      (line) => /^\\Ao.* (.*)/.exec(line)?.[1] ?? [],
    );
  assert.deepEqual(ofOthers({ egress: side(1, false), ingress: side(2, false) }), ['Dde1']);
  assert.deepEqual(ofOthers({ egress: side(1, true), ingress: side(2, false) }), ['Ddi2']);
  assert.deepEqual(ofOthers({ egress: side(1, true), ingress: side(2, true) }), ['Aue1']);
  assert.deepEqual(
    ofOthers({ egress: { filter: { kind: 'tls', layers: [[{ rule: 1, match: 'a' }]] }, isAudited: false } }),
    [],
  );
});

test('the pattern of a server name selects the same names as a DNS rule, and the empty one none', () => {
  const names = ['', 'a', 'a.b', 'x.a.b', 'x.y.a.b', '.a.b', 'a b'];
  const selected = {
    '*': names.slice(1),
    '': [],
    'a.b': ['a.b'],
    '*.a.b': ['x.a.b'],
    '**.a.b': ['x.a.b', 'x.y.a.b'],
  };
  for (const [match, expected] of Object.entries(selected)) {
    const pattern = serverNameBranch({ rule: 0, match })
      .tokens.join('')
      .replaceAll(/([+*])\+/g, '$1');
    assert.deepEqual(
      names.filter((name) => new RegExp(`^${pattern}`).test(`${name}\n`)),
      expected,
    );
  }
});

const adding = (name: string, value = 'v'): HeaderMatch => ({ name, value, mismatch: 'ADD' });
const changesOf = (rules: HttpRule[], headers: SecretHeader[] = []) =>
  changeLines('s1', { ingress: http([rules]) }, headers);

test('requests are refused if the changes of their headers are too many or too large', () => {
  const headers = (count: number): HttpRule[] => [
    { headerMatches: Array.from({ length: count }, (_, at) => adding(`x-${at}`)) },
  ];
  // each of these clauses needs a step for itself
  const steps = (count: number): HttpRule[] =>
    Array.from({ length: count }, () => ({ method: '(?:[ab][cd]){500}', headerMatches: [adding('x')] }));
  const cases: [HttpRule[], SecretHeader[], isRefused: boolean][] = [
    [headers(16), [], false],
    [headers(17), [], true],
    [steps(2), [], false],
    [steps(49), [], true],
    [[{ headerMatches: [adding('x', 'v'.repeat(40_000)), adding('y')] }], [], true],
    [[], [{ ...KEY, value: 'v'.repeat(50_000) }], true],
  ];
  for (const [rules, secrets, isRefused] of cases) {
    const { lines, problems, mark } = changesOf(rules, secrets);
    const found = [
      lines.at(-1)?.endsWith(` ${refusal('rules')}`),
      problems.join().startsWith(REFUSALS.rules),
      mark,
    ];
    assert.deepEqual(found, [isRefused, isRefused, 'C'], JSON.stringify(rules).slice(0, 200));
  }
  const unmatched = changesOf(steps(2)).lines.filter((line) => line.includes('-c\\z'));
  assert.deepEqual(
    unmatched.map((line) => line.split(' ')[1]),
    ['+c01.', '.'],
  );
});

test('a request is refused if the new value of its header has a line break', () => {
  for (const value of ['a\r\nb: c', 'a\0'])
    assert.equal(changesOf([], [{ ...KEY, value }]).fixed, `.${refusal('value')}`);
});

test('a request takes the short way only if one header is replaced and nothing else can change', () => {
  const replacing = (name: string): HeaderMatch => ({ name, value: 'v', mismatch: 'REPLACE' });
  const isShort = (headerMatches: HeaderMatch[], headers: SecretHeader[] = []): boolean => {
    const { lines, fixed = '' } = changesOf([{ headerMatches }], headers);
    return fixed.startsWith(`/${SINGLE}`) || lines.some((line) => line.includes(` /${SINGLE}`));
  };
  assert.deepEqual(
    [isShort([replacing('a')]), isShort([], [KEY]), isShort([replacing('x-key')], [KEY])],
    [true, true, true],
  );
  assert.deepEqual(
    [
      isShort([adding('a')]),
      isShort([replacing('a'), replacing('b')]),
      isShort([], [KEY, { ...KEY, name: 'b' }]),
    ],
    [false, false, false],
  );
});

test("the label's secret takes the place of a rule's change of its header, but not of a note in the log", () => {
  const linesWith = (mismatch: 'DELETE' | 'LOG'): string[] =>
    changesOf([{ headerMatches: [{ name: 'X-Key', value: 'own', mismatch }] }], [KEY]).lines;
  assert.deepEqual(linesWith('DELETE'), changesOf([], [KEY]).lines);
  assert.ok(linesWith('LOG').some((line) => line.includes(token(TOKEN.log, 'x-key'))));
});

test('a secret for some paths is set whatever the client has sent, but only for a path that is unambiguous', () => {
  const [pattern = ''] = changesOf([], [{ ...KEY, paths: [{ path: '/v1' }] }]).lines;
  assert.deepEqual([pattern.includes(`(?!${AMBIGUOUS_PATH})`), /x.*key/.test(pattern)], [true, false]);
});

test('an entry allows nothing if its secret has no value, and one that is too large is reported', () => {
  const branch = httpBranch({
    rule: 1,
    match: { headerMatches: [{ name: 'x', secret: { name: 'key' }, mismatch: 'ADD' }] },
  });
  assert.equal(branch.conditions, '(?!)');
  assert.deepEqual(
    resultsOf({ ingress: http([[{ headerMatches: [{ name: 'x', value: 'v'.repeat(40_000) }] }]]) }),
    ['Ddi1', 'an entry of rule 1 allows nothing, because its patterns are too large together'],
  );
});

test('a handshake passes the denials only if none has its name, also one for some of its requests', () => {
  const { denied } = denying({ name: 'a.example' }, { name: '*.test', ...GET });
  const { none = '', entries } = denialPatterns(denied, false);
  const matching = (pattern: string): string[] =>
    ['a.example', 'b.example', 'a.test'].filter((name) => new RegExp(`^${pattern}`).test(`${name}\n`));
  assert.deepEqual([none, ...entries.map(({ pattern }) => pattern)].map(matching), [
    ['b.example'],
    ['a.example'],
    ['a.test'],
  ]);
  assert.deepEqual(
    entries.map(({ note }) => note),
    ['', ''],
  );
});

test('a slot that learns has the bodies of its POST requests read, and no other slot does', () => {
  assert.deepEqual(
    [{ isLearning: true } as const, {}].map((more) =>
      resultsOf({ egress: http([[{}]], more) }).includes('learn'),
    ),
    [true, false],
  );
});

test('the answer to a denied body lists the allowed operations, but no more than a thousand characters of them', () => {
  const shownFor = (count: number): string => {
    const operations = Array.from({ length: count }, (_, at) => `tool ${'a'.repeat(30)}${at}`);
    const egress = http([[{ method: 'POST', path: '/mcp', body: { kind: 'mcp', operations } }]]);
    return Buffer.from(resultsOf({ egress }).at(-1) ?? '', 'base64url').toString();
  };
  assert.match(shownFor(1), /^tool a+0$/);
  assert.match(shownFor(50), /^tool .{995}\.\.\.$/);
});

test('a slot reports that its rules change too many headers', () => {
  const headerMatches = Array.from({ length: 17 }, (_, at): HeaderMatch => ({
    name: `x-${at}`,
    value: 'a',
    mismatch: 'ADD',
  }));
  assert.match(resultsOf({ egress: http([[{ headerMatches }]]) }).at(-1) ?? '', /they can name 16 headers/);
});

test('bodies at other paths are searched only for denied operations that work at any path', () => {
  const site = { text: 'a', name: 'a.example', path: '/a' };
  const sites = (['mcp', 'git'] as const).map((kind) => ({ ...site, body: { kind, operations: [] } }));
  assert.deepEqual(
    [...sites, site].map((each) => searchPatterns(each).length),
    [1, 0, 0],
  );
});

test('only a side with rules on bodies has any read, and each for its own purpose', () => {
  const purposesOf = (...rules: HttpRule[]): string[] =>
    resultsOf({ ingress: http([rules]) }).filter((result) => /^(fields|body)$/.test(result));
  const [json, mcp] = (['json', 'mcp'] as const).map((kind) => ({ body: { kind, operations: [] } }));
  assert.deepEqual(
    [purposesOf(json!), purposesOf(mcp!), purposesOf({ body: 'none' })],
    [['fields'], ['body'], []],
  );
});
