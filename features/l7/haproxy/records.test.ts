import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { RequestRecord } from '../engine.ts';
import { NOT_HTTP } from '../record-text.ts';
import { refusal, REFUSALS, token } from './changes.ts';
import { SENT_NOTHING } from './records.ts';
import { recordParser } from './record-cache.ts';

function line(now: number, result: string, [latency, status]: number[], target: string): string {
  const ends = ['10.0.0.1', 4000, '10.0.0.2', 80];
  const request = ['HTTP/1.1', 'GET', '{api|}', '/s6b6579.', target];
  return ['http', now, 1, result, '-', ...ends, `+${latency}`, status, ...request].join('\t');
}

test('each request of a connection keeps its own time, latency and path', () => {
  const parse = recordParser(() => 'ingress');
  const common = {
    client: { address: '10.0.0.1', port: 4000 },
    server: { address: '10.0.0.2', port: 80 },
    ...{ verdict: 'allowed', direction: 'ingress', rule: 2, protocol: 'HTTP/1.1', status: 200 },
    secrets: ['key'],
  };
  const request = { kind: 'http', method: 'GET', host: 'api', headers: [] };
  assert.deepEqual(
    [line(1000, 'Aai2', [5, 200], '/a#22?x=1'), line(2000, 'Aai2', [7, 200], 'http://api/b')].map((each) =>
      parse(each, 0),
    ),
    [
      { ...common, time: 995, latencyMs: 5, request: { ...request, path: '/a"?' } },
      { ...common, time: 1993, latencyMs: 7, request: { ...request, path: '/b' } },
    ],
  );
  assert.equal(parse(line(2000, 'Aai2', [7, 200], '/b'), 2001), undefined);
});

test('a denial has the reason of its own path, and a request without an answer no latency', () => {
  const parse = recordParser(() => 'ingress');
  assert.equal(parse(line(1000, 'Ddi2', [0, 403], '/a'), 0)?.reason, undefined);
  assert.match(parse(line(1000, 'Ddi2', [0, 403], '/a/../b'), 0)?.reason ?? '', /\.\.|dot/);
  assert.equal(parse(line(1000, 'Ddi2', [0, 403], '/a'), 1001), undefined);
  const unanswered = parse(line(1000, 'Aai2', [9, -1], '/a'), 0);
  assert.deepEqual([unanswered?.time, unanswered?.latencyMs], [991, undefined]);
});

const HEAD = { place: '1', result: 'Aai2', cause: '-', ends: '10.0.0.1\t4000\t10.0.0.2\t80', elapsed: '+5' };
const HTTP = {
  ...HEAD,
  status: '200',
  version: 'HTTP/1.1',
  method: 'GET',
  captured: '{api|}',
  notes: '-',
  target: '/a',
};
const TLS = { ...HEAD, state: '--', whole: '1', name: 'a.example' };
const COMMON = {
  ...{ time: 8995, client: { address: '10.0.0.1', port: 4000 }, server: { address: '10.0.0.2', port: 80 } },
  ...{ verdict: 'allowed', direction: 'ingress', rule: 2 },
};
const REQUEST = { kind: 'http', method: 'GET', host: 'api', path: '/a', headers: [] };
const ANSWERED = { ...COMMON, request: REQUEST, status: 200, latencyMs: 5, protocol: 'HTTP/1.1' };

function parsed(kind: string, fields: object): RequestRecord | undefined {
  return recordParser(() => 'egress')([kind, 9000, ...Object.values(fields)].join('\t'), 0);
}

test('a denial counts before an audit, and that before the first rule of the last side that allows the request', () => {
  const decisions = {
    Aai2xxx: ['allowed', 'ingress', 5],
    'Aai2/Nae1': ['allowed', 'ingress', 2],
    'Aae2/Nae1': ['allowed', 'egress', 1],
    'Aae2/Nae0': ['allowed', 'egress', 2],
    'Aue2/Nae1': ['audited', 'egress', 2],
    'Aai2/Nue1': ['audited', 'egress', 1],
    'Aui2/Nue1': ['audited', 'egress', 1],
    'Ddi2/Nue1': ['denied', 'ingress', 2],
    'Dde3:YQ': ['denied', 'egress', 3],
    'Aai2/other': ['denied', 'egress', 0],
  };
  for (const [result, expected] of Object.entries(decisions)) {
    const record = parsed('http', { ...HTTP, result });
    assert.deepEqual([record?.verdict, record?.direction, record?.rule], expected, result);
  }
});

test('the record of a request has its protocol, server name, changes, and the reason for a refusal', () => {
  const denied = { verdict: 'denied' };
  const [secret, logged] = [`${token('s', 'key')}.`, `${token('l', 'x-b')}.${token('l', 'x-a')}.`];
  const cases: [Partial<typeof HTTP>, object][] = [
    [{}, {}],
    [{ target: '/a/../b?x=1' }, { request: { ...REQUEST, path: '/a/../b?' } }],
    [{ version: 'HTTP/2.0' }, { protocol: 'HTTP/2' }],
    [{ version: 'HTTP/2.0', captured: '{api|application/grpc}' }, { protocol: 'gRPC' }],
    [{ place: '513/a.example' }, { serverName: 'a.example' }],
    [{ place: '513/-' }, { serverName: '' }],
    [{ notes: secret + secret }, { secrets: ['key'] }],
    [{ notes: logged }, { mismatches: ['x-a', 'x-b'] }],
    [{ notes: secret + refusal('trace') }, { ...denied, reason: REFUSALS.trace }],
    [{ result: 'Ddi2' }, denied],
    [
      { result: 'Ddi2', target: 'a' },
      { ...denied, request: { ...REQUEST, path: 'a' }, reason: 'the target is not a path' },
    ],
    [
      { result: 'Ddi2', method: 'CONNECT' },
      {
        ...denied,
        request: { ...REQUEST, method: 'CONNECT' },
        reason: 'CONNECT needs a rule with this method',
      },
    ],
  ];
  for (const [fields, expected] of cases)
    assert.deepEqual(parsed('http', { ...HTTP, ...fields }), { ...ANSWERED, ...expected });
});

test('the record of an invalid request has no text of it, and a line without a request has no record', () => {
  assert.deepEqual(
    parsed('http', { ...HTTP, result: '-', status: '-1', version: '<BADREQ>', method: '<BADREQ>' }),
    {
      ...{ ...COMMON, verdict: 'denied', direction: 'egress', rule: 0, reason: NOT_HTTP },
      request: { ...REQUEST, method: '', host: '', path: '' },
    },
  );
  assert.equal(parsed('12 events dropped', {}), undefined);
});

test('a record has the query and the headers only if the line has them', () => {
  const key = Buffer.from('s1\n/a\nhost: api\r\nx-a: b c\r\n').toString('base64');
  assert.deepEqual(parsed('http', { ...HTTP, target: '/a?x=1', key })?.request, {
    ...{ ...REQUEST, path: '/a?x=1' },
    headers: [
      ['host', 'api'],
      ['x-a', 'b c'],
    ],
  });
});

test('a request to a server that is not trusted is denied, and a secret counts as used only if it was sent', () => {
  const outcome = (cause: string, status: string): unknown => {
    const { verdict, secrets, reason } = parsed('http', {
      ...HTTP,
      cause,
      status,
      notes: `${token('s', 'key')}.`,
    })!;
    return [verdict, secrets, reason?.slice(0, 24)];
  };
  assert.deepEqual(outcome('trust=text', '503'), ['denied', undefined, "the server's certificate"]);
  assert.deepEqual(outcome('name=text', '503'), ['denied', undefined, "the server's certificate"]);
  assert.deepEqual(outcome('server=text', '502'), ['allowed', ['key'], 'the server cannot be rea']);
});

test('a connection in a TLS slot has a record if a rule has decided, or if it was refused for a reason', () => {
  const record = { ...COMMON, request: { kind: 'tls', serverName: 'a.example' } };
  const [denied, undecided] = [
    { ...record, verdict: 'denied' },
    { ...record, verdict: 'denied', direction: 'egress', rule: 0 },
  ];
  const cases: [Partial<typeof TLS>, object | undefined][] = [
    [{ whole: '-' }, record],
    [{ result: 'Ddi2' }, denied],
    [
      { result: 'Ddi2', whole: '-' },
      { ...denied, reason: 'the handshake does not start with a complete hello in one TLS record' },
    ],
    [
      { result: 'Ddi2', cause: 'protocol' },
      { ...denied, reason: 'the connection does not start with TLS' },
    ],
    [
      { result: '-', cause: 'protocol' },
      { ...undecided, verdict: 'allowed', reason: 'the connection does not start with TLS' },
    ],
    [
      { result: '-', cause: 'address' },
      { ...undecided, reason: 'this address takes only TLS for the names that have resolved to it' },
    ],
    [
      { result: '-', state: 'PR', elapsed: '5000' },
      { ...undecided, time: 4000, reason: SENT_NOTHING },
    ],
    [{ result: '-', state: 'PR', elapsed: '4999' }, undefined],
    [{ result: '-', state: 'CR', elapsed: '5000' }, undefined],
  ];
  for (const [fields, expected] of cases) assert.deepEqual(parsed('tls', { ...TLS, ...fields }), expected);
});

test('a denied request is reported from its time on, without the values of its query', () => {
  const record = recordParser(() => 'ingress')(line(1000, 'Ddi2', [0, 403], '/a?key=hush'), 1000);
  assert.deepEqual(record?.request, { ...REQUEST, path: '/a?' });
});

test('the requests of one batch keep their own client, server and status', () => {
  const parse = recordParser(() => 'ingress');
  const changes = [{}, { status: '404' }, {}, { result: 'Aai3' }, {}];
  const ends = [
    '10.0.0.1\t4001\t10.0.0.2\t80',
    '10.0.0.1\t4001\t10.0.0.2\t81',
    '10.0.0.3\t4001\t10.0.0.2\t81',
  ];
  const lines = [...changes, ...ends.map((each) => ({ ends: each }))].map((change) =>
    ['http', 9000, ...Object.values({ ...HTTP, ...change })].join('\t'),
  );
  const texts = lines.map((each) => {
    const { client, server, status, rule } = parse(each, 0)!;
    return `${client.address}:${client.port} ${server.port} ${status} ${rule}`;
  });
  assert.deepEqual(texts, [
    '10.0.0.1:4000 80 200 2',
    '10.0.0.1:4000 80 404 2',
    '10.0.0.1:4000 80 200 2',
    '10.0.0.1:4000 80 200 3',
    '10.0.0.1:4000 80 200 2',
    '10.0.0.1:4001 80 200 2',
    '10.0.0.1:4001 81 200 2',
    '10.0.0.3:4001 81 200 2',
  ]);
});
