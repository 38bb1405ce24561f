import assert from 'node:assert/strict';
import test from 'node:test';
import { portRequestKind, usedRequestKinds } from '../requests/kinds.ts';
import { assertRefused, rejects, rule } from './invalid-policy.test-support.ts';
import { parsePolicy } from './parse.ts';
import { includesUdpHttps } from './ports.ts';

const TCP = [{ port: '80', protocol: 'TCP' }];

function on80(fields: object): string {
  return rule({ toPorts: [{ ports: TCP, ...fields }] });
}
const http = (clause: object): string => on80({ rules: { http: [clause] } });
const kafka = (clause: object): string => on80({ rules: { kafka: [clause] } });

for (const [text, expected, kind] of [
  [
    'rules: {HTTP: [{Method: GET, path: "/a/.*", host: "", headers: [X-A, "X-B: 1", X-C: 02]}, {}]}',
    { rules: { http: [{ method: 'GET', path: '/a/.*', headers: ['X-A', 'X-B: 1', 'X-C: 02'] }, {}] } },
    'http',
  ],
  [
    'rules: {http: [{headerMatches: [{name: A, regex: "[0-9]+"}, {name: B, value: 1}, {name: C}]}]}',
    {
      rules: {
        http: [{ headerMatches: [{ name: 'A', regex: '[0-9]+' }, { name: 'B', value: '1' }, { name: 'C' }] }],
      },
    },
    'http',
  ],
  [
    'rules: {kafka: [{role: Produce, topic: T.1}, {apiKey: LIST_OFFSETS, apiVersion: 0, clientId: c}, {apiKey: 18}]}',
    {
      rules: {
        kafka: [
          { role: 'produce', topic: 'T.1' },
          { apiKey: 'listoffsets', apiVersion: '0', clientID: 'c' },
          { apiKey: 'apiversions' },
        ],
      },
    },
    'kafka',
  ],
  ['serverNames: [A.io., "**.b.io"]', { serverNames: ['a.io', '**.b.io'] }, 'tls'],
] as const) {
  test(`parses ${text} for TCP alone, and again from JSON`, () => {
    const rules = parsePolicy(
      `{endpointSelector: {}, egress: [{toPorts: [{ports: [{port: 80}], ${text}}]}]}`,
      'f',
    );
    assert.deepEqual(rules[0]?.egress, [{ toPorts: [{ ports: TCP, ...expected }] }]);
    assert.deepEqual(parsePolicy(JSON.stringify(rules), 'f'), rules);
    assert.deepEqual([...usedRequestKinds(rules)], [kind]);
  });
}

test('an empty list of requests or server names restricts nothing', () => {
  for (const fields of [{ rules: { http: [] } }, { rules: { kafka: [] } }, { serverNames: [] }])
    assert.deepEqual(parsePolicy(on80(fields), 'f')[0]?.ingress, [{ toPorts: [{ ports: TCP }] }]);
});

const NAMES = { ports: TCP, serverNames: ['a.io'] };
const ALL = { rules: { http: [{}] } };

rejects([
  {
    name: 'requests over UDP',
    text: on80({ ...ALL, ports: [{ port: 80, protocol: 'UDP' }] }),
    says: 'ports[0]: rules on requests need TCP',
  },
  { name: 'requests on port 0', text: on80({ ...ALL, ports: [{ port: 0 }] }), says: 'need a port' },
  {
    name: 'http with kafka',
    text: on80({ rules: { http: [], kafka: [] } }),
    says: 'has both http and kafka',
  },
  { name: 'http with server names', text: on80({ ...ALL, ...NAMES }), says: 'add terminatingTLS' },
  {
    name: 'two kinds on overlapping ports',
    text: rule({ toPorts: [NAMES, { ...ALL, ports: [{ port: 70, endPort: 90 }] }] }),
    says: 'different kinds',
  },
  {
    name: 'server names in a deny rule',
    text: rule({}, { egressDeny: [{ toPorts: [NAMES] }] }),
    says: 'has rules on requests in a deny rule',
  },
  {
    name: 'URL as server name',
    text: on80({ serverNames: ['https://a.io'] }),
    says: 'only the host of a URL',
  },
  {
    name: 'lookahead',
    text: http({ path: '/(?!admin).*' }),
    says: '.path: the pattern "/(?!admin).*" looks',
  },
  { name: 'list of methods', text: http({ method: ['GET'] }), says: '"GET|HEAD"' },
  { name: 'line break in a pattern', text: http({ path: '/a\n' }), says: 'has a line break' },
  { name: 'line break in a header', text: http({ headers: ['A: b\r\nC: d'] }), says: 'not a valid value' },
  { name: 'pseudo header', text: http({ headers: [':path: /'] }), says: 'is not a header' },
  {
    name: 'value with regex',
    text: http({ headerMatches: [{ name: 'A', value: 'a', regex: 'a' }] }),
    says: 'cannot be combined',
  },
  {
    name: 'large patterns in one rule',
    text: http({ path: 'a{900}', host: 'a{900}' }),
    says: 'is too large',
  },
  { name: 'role with apiKey', text: kafka({ role: 'produce', apiKey: 'fetch' }), says: 'cannot be combined' },
  { name: 'unknown role', text: kafka({ role: 'consumer' }), says: 'did you mean "consume"?' },
  { name: 'unknown request', text: kafka({ apiKey: 'fetsh' }), says: 'did you mean "fetch"?' },
  { name: 'pattern as topic', text: kafka({ topic: 'a*' }), says: 'write the exact name' },
]);

test('refuses otherProtocols without serverNames, and beside rules or a TLS context', () => {
  const [serverNames, tls] = [['a.io'], { secret: { name: 'a' } }];
  const misplaced = [
    {},
    { serverNames, rules: { http: [{}] } },
    { serverNames, terminatingTLS: tls },
    { serverNames, originatingTLS: tls },
  ];
  for (const fields of misplaced)
    assertRefused({ [on80({ ...fields, otherProtocols: true })]: 'needs serverNames' });
});

test('a header has a regex, or a value or a secret, but not both', () => {
  assertRefused(
    {
      '{"value":"a"}': 'cannot be combined with value',
      '{"secret":{"name":"a"}}': 'cannot be combined with secret',
    },
    (text) => http({ headerMatches: [{ name: 'A', regex: 'a', ...(JSON.parse(text) as object) }] }),
  );
});

test('a port with only a certificate needs the proxy for HTTP', () => {
  assert.equal(portRequestKind({ ports: [], terminatingTLS: { secret: { name: 'site' } } }), 'http');
});

test('only a port of UDP whose range has 443 is one of QUIC', () => {
  assert.deepEqual(
    ['442', '443', '444'].map((port) => includesUdpHttps([{ port, protocol: 'UDP' }])),
    [false, true, false],
  );
});

test('otherProtocols needs server names', () => {
  assertRefused({ [on80({ otherProtocols: true })]: 'needs serverNames' });
});
