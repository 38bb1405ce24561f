import assert from 'node:assert/strict';
import test from 'node:test';
import { Lexer } from 'yaml';
import { sized } from '../../base/core/long.test-support.ts';
import * as fc from '../../base/core/random.test-support.ts';
import { parsePolicy } from './parse.ts';
import * as random from '../resolve/random-policy.test-support.ts';
import { rejects, rule, mutate, parsesOrRejects } from './invalid-policy.test-support.ts';

/** Factor for the number of random cases. */

rejects([
  { name: 'empty text', text: '', says: 'f:1:1: $: is empty; write [] for no rules' },
  { name: 'only empty documents', text: '---\n---\n', says: '$: is empty; write [] for no rules' },
  { name: 'a number', text: '5', says: 'f:1:1: $: is a number; write a list, [...]' },
  { name: 'broken JSON', text: '[{"a": ', says: 'f:1:8: $: ' },
  {
    name: 'unknown field',
    text: '[{"ingres": []}]',
    says: '$[0].ingres: is an unknown field; did you mean "ingress"?',
  },
  {
    name: 'unknown field without a suggestion',
    text: '[{"xyzzy": 1}]',
    says: 'use one of labels, description, endpointSelector, ',
  },
  {
    name: 'no endpointSelector',
    text: '[{"ingress": [{}]}]',
    says: 'f:1:2: $[0]: has no endpointSelector; add one; {} selects every endpoint',
  },
  {
    name: 'no ingress or egress',
    text: '[{"endpointSelector": {}}]',
    says: '$[0]: has no effect; add ingress, ',
  },
  {
    name: 'empty ingress',
    text: '[{"endpointSelector": {}, "ingress": []}]',
    says: '$[0].ingress: is empty; write [{}] to allow no peer',
  },
  {
    name: 'empty deny item',
    text: '[{"endpointSelector": {}, "egressDeny": [{}]}]',
    says: '$[0].egressDeny[0]: denies no peer; write entity "all" to deny all peers',
  },
  {
    name: 'duplicate key',
    text: '[{"endpointSelector": {}, "ingress": [{}], "ingress": [{}]}]',
    says: 'f:1:55: $[0].ingress: is a duplicate key; remove one of them',
  },
  {
    name: 'duplicate key in another case',
    text: '[{"endpointSelector": {}, "ingress": [{}], "Ingress": [{}]}]',
    says: '$[0].Ingress: is a duplicate of ingress',
  },
  { name: 'log without a value', text: rule({}, { log: {} }), says: '$[0].log: has no value' },
  { name: 'log too long', text: rule({}, { log: { value: 'x'.repeat(33) } }), says: 'at most 32 printable' },
  {
    name: 'log with control characters',
    text: rule({}, { log: { value: 'a\nb' } }),
    says: '$[0].log.value: "a',
  },
  {
    name: 'invalid rule label',
    text: rule({}, { labels: [{ key: '' }] }),
    says: '$[0].labels[0]: "unspec:" is not a valid label',
  },
  {
    name: 'unknown source of a rule label',
    text: rule({}, { labels: [{ key: 'a', source: 'x' }] }),
    says: 'is not a label source',
  },
  {
    name: 'string as enableDefaultDeny',
    text: rule({}, { enableDefaultDeny: { ingress: 'no' } }),
    says: 'write true or false',
  },
  { name: 'unknown tag', text: '!x {endpointSelector: {}}', says: 'Unresolved tag' },
  { name: 'deep nesting', text: '['.repeat(100_000), says: 'is nested too deeply' },
  {
    name: 'deep nesting in valid JSON',
    text: `${'{"apiVersion": "v1", "kind": "List", "items": ['.repeat(3000)}${']}'.repeat(3000)}`,
    says: 'is nested too deeply; a rule has at most eight levels',
  },
  { name: 'deep indentation', text: '- '.repeat(50_000), says: 'is nested too deeply' },
]);

const L7 = (rules: object): string =>
  rule({
    fromEndpoints: [{ matchLabels: { id: 'a' } }],
    toPorts: [{ ports: [{ port: '80', protocol: 'TCP' }], rules }],
  });
const UNSUPPORTED: [name: string, text: string][] = [
  ['l7proto', L7({ l7proto: 'cassandra' })],
  ['fromGroups', rule({ fromGroups: [] })],
  ['fromNodes', rule({ fromNodes: [] })],
  ...['toServices', 'toGroups', 'toNodes'].map((name): [string, string] => [
    name,
    `endpointSelector: {}\negress: [{${name}: []}]`,
  ]),
];

for (const [name, text] of UNSUPPORTED) {
  test(`rejects unsupported field: ${name}`, () => {
    assert.throws(() => parsePolicy(text, 'f'), /^UserError: f:\d+:\d+: \$\S+: .* not supported yet; /);
  });
}

test('keys are case-insensitive; names, addresses and protocols become canonical', () => {
  const text = `
    - ENDPOINTSELECTOR: {MATCHLABELS: {Id: app1}}
      labels: ["b=2", {Key: a, value: "1"}, {key: x, source: k8s}, b=2]
      Ingress:
      - FromCidr: [10.0.0.0/8, 192.0.2.1, "FD00:0::/16"]
        ToPorts: [{Ports: [{Port: HTTP, Protocol: tcp}, {port: 8000, ENDPORT: 8010}, {port: "53", endPort: 0}]}]
      egressdeny: [{toentities: [world]}]
      EnableDefaultDeny: {egress: false}`;
  assert.deepEqual(parsePolicy(text, 'f'), [
    {
      labels: ['k8s:x', 'unspec:a=1', 'unspec:b=2'],
      endpointSelector: { matchLabels: { Id: 'app1' } },
      ingress: [
        {
          fromCIDR: ['10.0.0.0/8', '192.0.2.1/32', 'fd00::/16'],
          toPorts: [
            {
              ports: [
                { port: 'http', protocol: 'TCP' },
                { port: '8000', endPort: 8010, protocol: 'ANY' },
                { port: '53', protocol: 'ANY' },
              ],
            },
          ],
        },
      ],
      egressDeny: [{ toEntities: ['world'] }],
      enableDefaultDeny: { egress: false },
    },
  ]);
});

const SHAPES: [name: string, text: string, count: number][] = [
  ['a list of rules', '[{"endpointSelector": {}, "ingress": [{}]}]', 1],
  ['a single rule', '{"endpointSelector": {}, "ingress": [{}]}', 1],
  ['no rules', '[]', 0],
  ['tabs', '[\n\t{\n\t\t"endpointSelector":\t{},\n\t\t"ingress": [{}]\n\t}\n]\n', 1],
  ['comments', '# a rule\n- endpointSelector: {} # all\n  ingress: [{}]\n', 1],
  [
    'several documents',
    'endpointSelector: {}\ningress: [{}]\n---\n- endpointSelector: {}\n  egress: [{}]\n',
    2,
  ],
  ['empty documents', '---\n---\n- endpointSelector: {}\n  ingress: [{}]\n---\n', 1],
  ['a byte order mark', '\ufeff{"endpointSelector": {}, "ingress": [{}]}', 1],
  ['Windows line ends', '- endpointSelector: {}\r\n  ingress: [{}]\r\n', 1],
];

for (const [name, text, count] of SHAPES) {
  test(`parses ${name}`, () => assert.equal(parsePolicy(text, 'f').length, count));
}

test('parsing the result again changes nothing', async () => {
  await fc.assert(
    fc.property(random.wholeRules, (texts) => {
      const rules = parsePolicy(JSON.stringify(texts), 'f');
      assert.deepEqual(parsePolicy(JSON.stringify(rules), 'f'), rules);
    }),
    { numRuns: sized(15, 500) },
  );
});

test('JSON gives the same rules as YAML', async () => {
  await fc.assert(
    fc.property(random.wholeRules, (texts) => {
      const text = JSON.stringify(texts);
      // With a comment the text is not JSON and goes through the YAML parser.
      assert.deepEqual(parsePolicy(`${text} # x`, 'f'), parsePolicy(text, 'f'));
    }),
    { numRuns: sized(15, 500) },
  );
});

test('random texts give rules or a one-line error', async () => {
  const marks = ['[', ']', '{', '}', ',', ':', '-', ' ', '\n', '\t', '"', "'"];
  const yaml = ['&a', '*a', '!', '!!set', '|', '>', '?', '%', '#', '---', '<<'];
  const words = ['endpointSelector', 'ingress', 'toPorts', 'ports', 'port', '80', 'null'];
  const pieces = fc.constantFrom(...marks, ...yaml, ...words, '\u0000', '\u2028', '😀');
  await fc.assert(
    fc.property(fc.array(pieces, { maxLength: 40 }), (parts) => parsesOrRejects(parts.join(''))),
    { numRuns: sized(125, 1250) },
  );
  await fc.assert(fc.property(fc.string({ unit: fc.anyCharacter }), parsesOrRejects), {
    numRuns: sized(100, 1000),
  });
});

test('random changes in a policy give rules or a one-line error', async () => {
  await fc.assert(
    fc.property(random.wholeRules, fc.anything(), fc.nat(), (rules, junk, at) => {
      for (const text of mutate(JSON.stringify(rules), junk, at)) parsesOrRejects(text);
    }),
    { numRuns: sized(15, 750) },
  );
});

test('many rules in JSON do not go through the YAML parser, which is much slower', (t) => {
  const one = {
    endpointSelector: { matchLabels: { id: 'a' } },
    ingress: [{ toPorts: [{ ports: [{ port: '80' }] }] }],
  };
  const length = sized(1_000, 10_000);
  const text = JSON.stringify(Array.from({ length }, () => one));
  const { mock: lexed } = t.mock.method(Lexer.prototype, 'lex');
  assert.equal(parsePolicy(text, 'f').length, length);
  assert.equal(lexed.callCount(), 0);
  parsePolicy(`${JSON.stringify(one)} # read as YAML`, 'f');
  assert.equal(lexed.callCount(), 1, 'the YAML parser uses the lexer');
});

test('a rule that is imported again is the same object, and equal rules of a file are different ones', () => {
  const [first, second] = ['a', 'b'].map((id) => ({
    endpointSelector: { matchLabels: { id } },
    ingress: [{}],
  }));
  const parse = (...rules: unknown[]): unknown[] => parsePolicy(JSON.stringify(rules), 'f');
  const before = parse(first, second, first);
  const after = parse(second, first, { ...first, egress: [{}] }, first);
  assert.deepEqual(
    after.map((rule) => before.indexOf(rule)),
    [1, 2, -1, -1],
  );
  assert.deepEqual([before[0], after[3]], [before[2], before[2]]);
  assert.notEqual(before[0], before[2]);
});

test('the output of weir policy get is refused with the reason', () => {
  for (const text of ['[]\nRevision: 10\n', '{\n  "revision": 10,\n  "rules": []\n}\n'])
    assert.throws(() => parsePolicy(text, 'a.json'), /a\.json:1:1: .*output of weir policy get/);
});

test('the output of weir policy get is refused in both forms', () => {
  for (const text of ['{"revision": 3, "rules": []}', '[]\nRevision: 3\n'])
    assert.throws(() => parsePolicy(text, 'f'), /is the output of weir policy get/);
});

test('an entry is refused if its parts cannot hold together', () => {
  const on = (port: string, protocol: string, rules?: object) => ({
    toPorts: [{ ports: [{ port, protocol }], rules }],
  });
  for (const [entries, message] of [
    [{ egress: [{ toCIDR: ['10.0.0.0/8'], toEntities: ['host'] }] }, /combining to\w+ and to\w+/],
    [{ egress: [{ ...on('80', 'TCP'), icmps: [{ fields: [{ type: 8 }] }] }] }, /cannot be combined with/],
    [{ egress: [on('80', 'UDP', { dns: [{ matchPattern: '*' }] })] }, /DNS rules need port 53/],
    [{ egress: [on('80', 'UDP', { http: [{}] })] }, /need TCP, not UDP/],
    [
      { ingressDeny: [{ fromEntities: ['all'], authentication: { mode: 'required' } }] },
      /authentication in a deny/,
    ],
  ] as const)
    assert.throws(() => parsePolicy(JSON.stringify([{ endpointSelector: {}, ...entries }]), 'f'), message);
});
