import assert from 'node:assert/strict';
import { once } from 'node:events';
import { type AddressInfo, createServer } from 'node:net';
import { test } from 'node:test';
import { type api, gauge } from '../../base/core/index.ts';
import { FlowMetrics } from './flow-metrics.ts';
import { listSamples } from './formats.ts';
import { MAX_NAMES } from './peers.ts';
import { MAX_SERIES } from './series.ts';
import { MetricsServer } from './server.ts';

const WORLD: api.FlowPeer = { ip: '203.0.113.1', port: 443, identity: 2, labels: [] };

function container(containerName: string, more: Partial<api.FlowPeer> = {}): api.FlowPeer {
  return { ip: '10.0.0.1', port: 80, identity: 300, labels: [], containerName, node: 'one', ...more };
}

/** Returns an allowed connection from web to db. */
function flow(change: Partial<api.Flow> = {}): api.Flow {
  return {
    ...{ time: '', type: 'policy-verdict', verdict: 'allowed', reason: 'L3-L4', reasonCode: 0, node: 'one' },
    ...{ direction: 'ingress', source: container('web'), destination: container('db'), protocol: 'TCP' },
    ...{ ctState: 'new', rule: 0, ruleLabels: [], policyRevision: 1, length: 0, interface: '', summary: '' },
    ...change,
  };
}

function kafka(topic: string, source = 'web'): api.Flow {
  const request = { kind: 'kafka' as const, apiKey: 'produce', apiVersion: 1, clientID: '', topics: [topic] };
  return flow({ type: 'l7', source: container(source), request: { ...request, errorCode: 0, latencyMs: 2 } });
}

function counted(flows: api.Flow[]): FlowMetrics {
  const metrics = new FlowMetrics();
  for (const item of flows)
    metrics.add(item, item.request?.kind === 'tls' ? undefined : item.request?.latencyMs);
  return metrics;
}

function seriesOf(metrics: FlowMetrics, name: string): api.MetricSample[] {
  return listSamples(metrics.read()).filter((sample) => sample.name === `hubble_${name}`);
}

/** Returns "LABEL VALUES… VALUE" for each series. */
function lines(metrics: FlowMetrics, name: string): string[] {
  return seriesOf(metrics, name).map(({ labels, value }) => [...Object.values(labels), value].join(' '));
}

test('a peer is its Compose service, its container, its DNS name or a reserved name', () => {
  const replica = (name: string) => container(name, { composeProject: 'shop', composeService: 'api' });
  const peers = [replica('a'), replica('b'), container('db'), { ...WORLD, dnsNames: ['api.test'] }, WORLD];
  const metrics = counted([...peers, { ...WORLD, identity: 1 }].map((destination) => flow({ destination })));
  assert.deepEqual(lines(metrics, 'port_distribution_total'), [
    'web shop/api TCP 80 2',
    'web db TCP 80 1',
    'web api.test TCP 443 1',
    'web world TCP 443 1',
    'web host TCP 443 1',
  ]);
});

test('each side has a verdict, also if the server denies', () => {
  const egress: api.FlowDecision = { verdict: 'allowed', reason: 'all', rule: 0, ruleLabels: [] };
  const denial = { reason: 'Policy denied', reasonCode: 133 };
  const metrics = counted([
    flow({ egress: { verdict: 'audited', reason: 'Policy denied', rule: 0, ruleLabels: [] } }),
    flow({ type: 'drop', verdict: 'dropped', ...denial, egress }),
  ]);
  assert.deepEqual(lines(metrics, 'policy_verdicts_total'), [
    'web db ingress l3-l4 forwarded 1',
    'web db egress none audit 1',
    'web db egress all forwarded 1',
    'web db ingress none dropped 1',
  ]);
  assert.deepEqual(lines(metrics, 'drop_total'), ['web db POLICY_DENIED TCP 1']);
});

test("a connection from another host has only its verdict on the server's host", () => {
  const metrics = counted([flow({ source: container('web', { node: 'two' }) })]);
  assert.deepEqual(lines(metrics, 'flows_processed_total'), []);
  assert.deepEqual(lines(metrics, 'policy_verdicts_total'), ['web db ingress l3-l4 forwarded 1']);
});

test('unknown methods, statuses, query types and topics become other', () => {
  const metrics = counted([
    flow({ type: 'l7', request: { kind: 'http', method: 'BREW', path: '/', host: '', status: 999 } }),
    flow({ type: 'dns', dns: { query: 'a.test', type: '4711', rcode: 3, addresses: [] } }),
    kafka('a"\nb'),
  ]);
  assert.deepEqual(lines(metrics, 'http_requests_total'), ['web db other other other server 1']);
  assert.deepEqual(lines(metrics, 'dns_responses_total'), ['web db other Non-Existent Domain 1']);
  assert.deepEqual(lines(metrics, 'kafka_requests_total'), ['web db other produce 0 server 1']);
});

test('the buckets of a duration are cumulative', () => {
  const metrics = counted([kafka('a')]);
  const buckets = seriesOf(metrics, 'kafka_request_duration_seconds_bucket').map(({ value }) => value);
  assert.deepEqual(buckets, [0, ...Array.from({ length: 12 }, () => 1)]);
  assert.deepEqual(lines(metrics, 'kafka_request_duration_seconds_sum'), ['web db a produce server 0.002']);
});

test('a source with many topics does not displace other sources', () => {
  const metrics = counted([...Array.from({ length: 5_000 }, (_, i) => kafka(`t${i}`)), kafka('a', 'job')]);
  assert.deepEqual(lines(metrics, 'kafka_requests_total').slice(250), [
    'web other other other other server 4750',
    'job db a produce 0 server 1',
  ]);
});

test('many sources stay within the limit of series, and the sum stays correct', () => {
  const metrics = counted(Array.from({ length: 9_000 }, (_, i) => kafka(`t${i}`, `job${i % 100}`)));
  for (const [name, limit] of [
    ['kafka_requests_total', MAX_SERIES.counter],
    ['kafka_request_duration_seconds_count', MAX_SERIES.histogram],
  ] as const) {
    const series = seriesOf(metrics, name);
    assert.deepEqual([series.length, series.reduce((sum, { value }) => sum + value, 0)], [limit + 1, 9_000]);
  }
});

test('DNS names beyond the limit are the world, until unused ones end after an hour', () => {
  const to = (i: number) => flow({ destination: { ...WORLD, dnsNames: [`n${i}.test`] } });
  const metrics = counted(Array.from({ length: MAX_NAMES + 7 }, (_, i) => to(i)));
  assert.deepEqual(lines(metrics, 'flows_to_world_total').slice(MAX_NAMES), ['web world TCP FORWARDED 7']);
  for (const now of [0, 3_601_000]) metrics.expire(new Set(['web']), now);
  metrics.add(to(999));
  assert.deepEqual(lines(metrics, 'flows_to_world_total'), [
    'web world TCP FORWARDED 7',
    'web n999.test TCP FORWARDED 1',
  ]);
});

test('series end a minute after their container', () => {
  const metrics = counted([flow(), flow({ source: container('job') })]);
  metrics.expire(new Set(['web', 'db', 'job']), 0);
  metrics.expire(new Set(['web', 'db', 'job']), 500_000);
  metrics.expire(new Set(['web', 'db']), 555_000);
  assert.equal(lines(metrics, 'port_distribution_total').length, 2);
  metrics.expire(new Set(['web', 'db']), 565_000);
  assert.deepEqual(lines(metrics, 'port_distribution_total'), ['web db TCP 80 1']);
});

test('the server reports a port in use, and serves when the port is free', async (context) => {
  const other = createServer().listen(0, '127.0.0.1');
  await once(other, 'listening');
  const { port } = other.address() as AddressInfo;
  const server = new MetricsServer({
    address: { host: '127.0.0.1', port },
    metrics: async () => [gauge('weir_sample', 'A sample', [[{ name: 'a"b' }, 3]])],
    health: async () => 'failure',
  });
  context.after(() => server.close());
  assert.equal(await server.listen(), false);
  assert.match(server.status().message, /cannot listen on 127.0.0.1:\d+.*the port is in use/);
  await once(other.close(), 'close');
  assert.equal(await server.listen(), true);
  const ask = (path: string, method = 'GET') => fetch(`http://127.0.0.1:${port}${path}`, { method });
  assert.match(await (await ask('/metrics?a=b')).text(), /^weir_sample\{name="a\\"b"\} 3$/m);
  const answers = await Promise.all([ask('/healthz'), ask('/v1/status'), ask('/metrics', 'POST')]);
  assert.deepEqual(
    answers.map(({ status }) => status),
    [503, 404, 405],
  );
});
