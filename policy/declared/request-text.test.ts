import assert from 'node:assert/strict';
import test from 'node:test';
import { describeError } from '../../base/core/index.ts';
import { checkPolicyTexts, doubtsAbout, ruleOfTexts } from './declared-rules.ts';
import { assertRefusals } from './refusal.test-support.ts';
import { parseOperations } from './request-text.ts';

for (const [request, rules] of [
  ['GET /public/.*', { http: [{ method: 'GET', path: '/public/.*', anyQuery: true }] }],
  ['get|Head', { http: [{ method: 'GET|HEAD' }] }],
  [' /a=b;c=d:80/tcp', { http: [{ path: '/a=b;c=d:80/tcp', anyQuery: true }] }],
  [
    '(PUT|POST)\t^/\\d{1,3}/[a,b]\\,$',
    { http: [{ method: 'PUT|POST', path: '^/\\d{1,3}/[a,b]\\,$', anyQuery: true }] },
  ],
  ['consume', { kafka: [{ role: 'consume' }] }],
  ['produce a|b.1', { kafka: ['a', 'b.1'].map((topic) => ({ role: 'produce', topic })) }],
] as const) {
  test(`the request ${request} restricts TCP of its own item`, () => {
    for (const separator of [', ', ',', ' ,', '\r\n']) {
      const ingress = `role=web:80 ${request}${separator}host:81`;
      checkPolicyTexts({ ingress }, 'label');
      const [first, ...others] = ruleOfTexts({}, { ingress }).ingress ?? [];
      assert.deepEqual(first?.toPorts, [{ ports: [{ port: '80', protocol: 'TCP' }], rules }]);
      assert.deepEqual(others, ruleOfTexts({}, { ingress: 'host:81' }).ingress);
    }
  });
}

for (const [egress, message] of [
  ['web GET /a', /has a request without a port/],
  ['web:80/public/.*', /has a path \(write web:80 \/public/],
  ['web:80 GET /a, POST /b', /entry 2 "POST \/b": is a request without a peer/],
  ['web:80 GET,POST /a', /has a comma in its request/],
  ['web:80 GET /a,b', /has a comma in its request/],
  ['kafka:9092 produce a,b', /has a comma in its request/],
  ['web:80 GET /a admin:80', /a comma is missing/],
  ['web:80 GTE /a', /"GTE" is not expected here/],
  ['web:80/udp GET', /need TCP/],
  ['web:80 GET /a/**', /the pattern "\/a\/\*\*" has two repeats/],
  ['kafka:9092 produce a*', /"a\*" is not a topic/],
  ['api.test:443 produce a', /only HTTP rules apply/],
] as const) {
  test(`refuses the request in ${egress}`, () => {
    assert.throws(
      () => checkPolicyTexts({ egress }, 'label'),
      (error) => (assert.match(describeError(error), message), true),
    );
  });
}

test('a glob and a request without effect in a label get warnings', () => {
  assert.deepEqual(doubtsAbout({ 'weir.ingress': 'web:80 GET /a/.*, admin:80' }), []);
  assert.deepEqual(doubtsAbout({ 'weir.ingress': 'web:80 GET /a/*, web' }), [
    'label weir.ingress: the path /a/* is a regular expression, in which /* means only slashes; write /a/.*',
    'label weir.ingress: its HTTP rules for ingress on port 80 have no effect on peers for which another of its entries allows all requests',
  ]);
});

test('warns about a pattern that is meant for the query, but has no \\?', () => {
  const doubts = ['/find.*q=a', String.raw`/find\?.*q=a`, '/a=b/.*'].map((path) =>
    doubtsAbout({ 'weir.ingress': `web:80 GET ${path}` }).join(),
  );
  assert.match(doubts[0] ?? '', /matches only before the query; write \\\? where/);
  assert.deepEqual(doubts.slice(1), ['', '']);
});

test('operations need a method with a body in each alternative, and the example has the verb of the entry', () => {
  assertRefusals((egress) => checkPolicyTexts({ egress }, 'label'), {
    'a.io:443 GET|POST /graphql query': '/graphql query)',
    'a.io:443 GET /graphql mutation addStar': '/graphql mutation addComment',
  });
  assertRefusals((text) => parseOperations(text.split(' ')), { 'pull main': 'is not an operation' });
});

test('a list of ingress cannot learn, and a port without a peer gets the last peer before it', () => {
  assert.throws(() => checkPolicyTexts({ ingress: '* learn' }, 'label'), { code: 'POLICY_LABEL_INVALID' });
  assertRefusals((egress) => checkPolicyTexts({ egress }, 'label'), { 'web:80, db:1, 81': 'as in db:81' });
});
