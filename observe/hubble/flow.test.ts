import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { api } from '../../base/core/index.ts';
import { toHubbleFlow } from './flow.ts';
import { sampleFlow } from './sample.test-support.ts';

function fields(change: Partial<api.Flow>, ...names: string[]): unknown[] {
  const flow = toHubbleFlow(sampleFlow(change));
  return names.map((name) => flow[name]);
}

test('a pod has its namespace, its own name and the kind of its workload', () => {
  const labels = ['k8s:weir.workload-kind=StatefulSet'];
  const names = { containerName: 'shop/db-0', composeProject: 'shop', composeService: 'db' };
  assert.deepEqual(fields({ source: { ip: '10.244.0.2', identity: 300, labels, ...names } }, 'source'), [
    {
      identity: 300,
      namespace: 'shop',
      labels,
      pod_name: 'db-0',
      workloads: [{ name: 'db', kind: 'StatefulSet' }],
    },
  ]);
});

test('a connection has the names of the protocol and no zero values', () => {
  assert.deepEqual(toHubbleFlow(sampleFlow()), {
    time: '2026-01-01T00:00:00.000000123Z',
    verdict: 'FORWARDED',
    IP: { source: '10.210.0.4', destination: '10.210.0.2', ipVersion: 'IPv4' },
    l4: { TCP: { source_port: 4242, destination_port: 80, flags: { SYN: true } } },
    source: { identity: 261, namespace: 'default', pod_name: 'client' },
    destination: {
      ...{ ID: 12, identity: 264, namespace: 'shop', labels: ['container:app=web'], pod_name: 'shop-web-1' },
      workloads: [{ name: 'web', kind: 'Service' }],
    },
    Type: 'L3_L4',
    node_name: 'one',
    event_type: { type: 5 },
    policy_match_type: 2,
    traffic_direction: 'INGRESS',
    is_reply: false,
    ingress_allowed_by: [{ name: 'rule 2', labels: ['container:name=web'], revision: '3', kind: 'weir' }],
    Summary: 'TCP Flags: SYN',
  });
});

test("a drop has Hubble's name of its reason, or else the number and weir's text", () => {
  const drop = { type: 'drop', verdict: 'dropped' } as const;
  assert.deepEqual(fields({ ...drop, reasonCode: 181 }, 'verdict', 'event_type', 'drop_reason_desc'), [
    'DROPPED',
    { type: 1, sub_type: 181 },
    'POLICY_DENY',
  ]);
  assert.deepEqual(fields({ ...drop, reasonCode: 210, reason: 'No uplink' }, 'drop_reason_desc', 'Summary'), [
    210,
    'TCP Flags: SYN; Reason: No uplink',
  ]);
});

test('a request and a query include their answers', () => {
  const request = {
    kind: 'http',
    method: 'GET',
    host: 'web',
    path: '/a',
    status: 403,
    latencyMs: 1.5,
  } as const;
  const http = { code: 403, method: 'GET', url: 'http://web/a' };
  assert.deepEqual(fields({ type: 'l7', reason: 'L7', request }, 'l7', 'Summary'), [
    { type: 'REQUEST', latency_ns: '1500000', http },
    'HTTP/1.1 403 2ms (GET http://web/a)',
  ]);
  const dns = { query: 'api.test', type: 'A', rcode: 0, addresses: ['203.0.113.10'], ttl: 60 };
  assert.deepEqual(fields({ type: 'dns', dns }, 'l7', 'event_type'), [
    { type: 'REQUEST', dns: { query: 'api.test.', ips: ['203.0.113.10'], ttl: 60, qtypes: ['A'] } },
    { type: 129 },
  ]);
});

test('the summary names the process, without control characters', () => {
  const source = { ...sampleFlow().source, process: { pid: 7, command: 'a\nb' } };
  assert.deepEqual(fields({ source }, 'Summary'), ['TCP Flags: SYN; Process: a\\u{a}b (pid 7)']);
});
