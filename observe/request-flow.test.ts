import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { RequestEvent } from './event.ts';
import { flowSummary } from './hubble/summary.ts';
import { requestFlow } from './request-flow.ts';
import { sampleNames, sampleRequest } from './sample.test-support.ts';

const ENDS = '10.210.0.4:4242 -> 10.210.0.2:80';

test('the flow of a request has names, answer and rule', () => {
  const flow = requestFlow(sampleRequest({ protocol: 'HTTP/1.1', status: 200, latencyMs: 3 }), sampleNames);
  assert.deepEqual(
    [
      flow.time,
      flow.source.containerName,
      flow.destination.containerName,
      flow.ruleLabels[0],
      flow.policyLog,
    ],
    ['1970-01-01T00:00:01.500000000Z', 'client', 'web', 'container:rule=9', 'ticket 9'],
  );
  assert.deepEqual(flow.request, {
    ...{ kind: 'http', method: 'GET', path: '/public/a', host: 'web' },
    ...{ protocol: 'HTTP/1.1', status: 200, latencyMs: 3 },
  });
  assert.equal(flow.summary, `${ENDS} GET http://web/public/a => 200 in 3 ms`);
});

test('a request is encrypted if one end is a container of another host on an encrypted path', () => {
  const container = () => ({ name: 'web', identity: 264, labels: [] });
  const names = { ...sampleNames, container, isEncrypted: () => true };
  const [local, away] = [sampleRequest(), sampleRequest({ destinationEndpoint: 0 })];
  assert.equal(requestFlow(away, names).encrypted, true);
  assert.equal(requestFlow(local, names).encrypted, undefined);
  assert.equal(requestFlow(away, { ...names, isEncrypted: () => false }).encrypted, undefined);
});

test('a denied request has the reason of the proxy, or else that of policy', () => {
  const reasonOf = (change: Partial<RequestEvent>): string =>
    requestFlow(sampleRequest({ verdict: 'denied', ...change }), sampleNames).reason;
  assert.deepEqual([reasonOf({}), reasonOf({ reason: 'dot segment' })], ['Policy denied', 'dot segment']);
});

const kafka = { kind: 'kafka', apiKey: 0, apiVersion: 9, clientID: 'app', topics: ['a', 'b'] };
const http = { kind: 'http', method: 'GET', host: '', headers: [] };

for (const [change, want] of [
  [{ request: kafka, status: 29 }, 'produce v9 topic a,b client app => error 29'],
  [{ request: { ...kafka, apiKey: 999, topics: [], clientID: '' } }, '999 v9'],
  [{ request: { kind: 'tls', serverName: 'a.example' } }, 'server name a.example'],
  [{ request: { kind: 'tls', serverName: '' } }, 'no server name'],
  [{ request: { ...http, path: '/a.B/C' }, protocol: 'gRPC' }, 'GET /a.B/C gRPC'],
  [{ request: { ...http, path: '/\u001B[2J \u009B\u202E\n' } }, String.raw`GET /\x1b[2J\x20\x9b\u{202e}\x0a`],
] as [Partial<RequestEvent>, string][])
  test(`summarizes a request as ${want}`, () =>
    assert.equal(requestFlow(sampleRequest(change), sampleNames).summary, `${ENDS} ${want}`));

test('a request inside TLS has https, its secrets and mismatches, and the reason of a failure', () => {
  const inside = {
    serverName: 'web',
    secrets: ['key'],
    mismatches: ['x-a'],
    status: 503,
    reason: 'bad certificate',
  };
  const flow = requestFlow(sampleRequest(inside), sampleNames);
  assert.equal(
    flow.summary,
    `${ENDS} GET https://web/public/a => 503, secret key, header x-a does not match, bad certificate`,
  );
  assert.equal(
    flowSummary(flow),
    'HTTP/1.1 503 0ms (GET https://web/public/a); secret key; header x-a does not match; Reason: bad certificate',
  );
});

test('a request that no rule allows has the labels of weir protect of the side that denies it', () => {
  const names = { ...sampleNames, defaultDeny: (identity: number) => ['a=b', `weir:protect=${identity}`] };
  const flowOf = (change: Partial<RequestEvent>) =>
    requestFlow(sampleRequest({ rule: 0, verdict: 'denied', ...change }), names);
  const [egress, ingress] = [flowOf({ direction: 'egress' }), flowOf({ direction: 'ingress' })];
  assert.deepEqual(egress.ruleLabels, [`weir:protect=${egress.source.identity}`]);
  assert.deepEqual(ingress.ruleLabels, [`weir:protect=${ingress.destination.identity}`]);
  assert.deepEqual(flowOf({ verdict: 'allowed' }).ruleLabels, []);
});
