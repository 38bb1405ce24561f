import assert from 'node:assert/strict';
import test from 'node:test';
import type { HttpRule, KafkaRule } from '../rule.ts';
import { KAFKA_API_KEYS } from './kafka.ts';
import { decideRequest } from './match.ts';
import type { HttpRequest } from './request.ts';

const GET: HttpRequest = { kind: 'http', method: 'GET', path: '/', host: 'api', headers: [] };

function allowsHttp(match: HttpRule, request: Partial<HttpRequest>): boolean {
  return decideRequest({ kind: 'http', layers: [[{ rule: 1, match }]] }, { ...GET, ...request }).isAllowed;
}

function allowsKafka(matches: KafkaRule[], name: string, ...topics: string[]): boolean {
  const layers = [matches.map((match) => ({ rule: 1, match }))];
  const apiKey = KAFKA_API_KEYS.get(name) ?? assert.fail(name);
  const request = { kind: 'kafka', apiKey, apiVersion: 9, clientID: 'c', topics } as const;
  return decideRequest({ kind: 'kafka', layers }, request).isAllowed;
}

test('each layer must allow a request, and the verdict names the rule', () => {
  const layers = [
    [
      { rule: 1, match: { path: '/a' } },
      { rule: 2, match: { path: '/b' } },
    ],
    [{ rule: 3, match: { method: 'GET' } }],
  ];
  const requests = [{ path: '/b' }, { path: '/b?x' }, { path: '/b', method: 'PUT' }];
  assert.deepEqual(
    requests.map((each) => decideRequest({ kind: 'http', layers }, { ...GET, ...each })),
    [
      { isAllowed: true, rule: 2 },
      { isAllowed: false, rule: 1 },
      { isAllowed: false, rule: 3 },
    ],
  );
});

test('a host matches in any case, with and without its port', () => {
  const hosts = ['API', 'api:8080', 'api.evil'];
  assert.deepEqual(
    ['api', 'Api:8080'].map((rule) => hosts.filter((host) => allowsHttp({ host: rule }, { host }))),
    [['API', 'api:8080'], ['api:8080']],
  );
});

test('every value of a header must match, and values of headers are literal', () => {
  const allows = (rule: HttpRule, ...values: string[]): boolean =>
    allowsHttp(rule, { headers: values.map((value) => ['x-TOKEN', value]) });
  const pattern = { headerMatches: [{ name: 'X-Token', regex: '[0-9]+' }] };
  assert.deepEqual(
    [allows(pattern, '1', '2'), allows(pattern, '1', 'x'), allows(pattern)],
    [true, false, false],
  );
  const literal = { headers: ['X-Token: [0-9]+'] };
  assert.deepEqual([allows(literal, '[0-9]+'), allows(literal, '1')], [true, false]);
  assert.ok(allows({ headers: ['X-Token'] }, ''));
});

test('dot segments and invalid escapes pass only a rule without a path', () => {
  for (const path of ['/a/../b', '/a/%2e%2E', '/a/..;/b', '/a%5c..%5cb', '/a%2f..%2fb', '/a/%zz', '/a%00'])
    assert.deepEqual(
      [{ path: '.*' }, {}, { method: 'GET' }].map((rule) => allowsHttp(rule, { path })),
      [false, true, true],
      path,
    );
  for (const path of ['/.well-known/a..b', '/a?to=/../%'])
    assert.ok(allowsHttp({ path: '.*' }, { path }), path);
});

test('CONNECT needs a rule with a method, or the empty rule', () => {
  const rules = [{ host: '.*' }, { method: 'CONNECT' }, {}];
  assert.deepEqual(
    rules.map((rule) => allowsHttp(rule, { method: 'CONNECT' })),
    [false, true, true],
  );
});

test('a server name matches by labels, and a handshake without one never does', () => {
  const names = ['', 'a.io', 'X.a.io', 'y.x.a.io'];
  const allowed = (match: string): string[] =>
    names.filter(
      (serverName) =>
        decideRequest({ kind: 'tls', layers: [[{ rule: 1, match }]] }, { kind: 'tls', serverName }).isAllowed,
    );
  assert.deepEqual(['*.a.io', '**.a.io', '*'].map(allowed), [['X.a.io'], names.slice(2), names.slice(1)]);
});

test('requests of Kafka have the keys of its protocol', () => {
  const names = [
    'offsets',
    'apiversions',
    'saslauthenticate',
    'describecluster',
    'consumergroupheartbeat',
    'sharefetch',
  ];
  assert.deepEqual(
    names.map((name) => KAFKA_API_KEYS.get(name)),
    [2, 18, 36, 60, 68, 78],
  );
});

test('each topic of a request must be allowed, by any clause', () => {
  const rules = ['a', 'b'].map((topic): KafkaRule => ({ role: 'produce', topic }));
  assert.ok(allowsKafka(rules, 'produce', 'a', 'b'));
  assert.ok(!allowsKafka(rules, 'produce', 'a', 'c'));
  assert.ok(!allowsKafka(rules, 'fetch', 'a'));
});

test('a clause with a topic allows only those requests without topics that belong to it', () => {
  const names = ['apiversions', 'initproducerid', 'joingroup', 'createacls'];
  const rules: KafkaRule[] = [{ role: 'produce' }, { role: 'consume' }, { apiKey: 'joingroup' }, {}];
  assert.deepEqual(
    rules.map((rule) => names.filter((name) => allowsKafka([{ ...rule, topic: 'a' }], name))),
    [['apiversions', 'initproducerid'], ['apiversions', 'joingroup'], ['joingroup'], ['apiversions']],
  );
});

test('a transaction commits offsets only for topics that its client may consume', () => {
  const rules: KafkaRule[] = [
    { role: 'consume', topic: 'in' },
    { role: 'produce', topic: 'out' },
  ];
  assert.ok(allowsKafka(rules, 'addoffsetstotxn'));
  assert.ok(allowsKafka(rules, 'txnoffsetcommit', 'in'));
  assert.ok(!allowsKafka(rules, 'txnoffsetcommit', 'out'));
  assert.ok(!allowsKafka([{ role: 'produce' }], 'txnoffsetcommit', 'in'));
});

test('version and client ID must be equal', () => {
  const rules = [{ apiVersion: '9', clientID: 'c' }, { apiVersion: '8' }, { clientID: 'C' }];
  assert.deepEqual(
    rules.map((rule) => allowsKafka([rule], 'fetch')),
    [true, false, false],
  );
});
