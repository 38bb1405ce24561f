import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { FlowNames } from '../flow.ts';
import { FlowMetrics } from './flow-metrics.ts';
import { listSamples } from './formats.ts';
import { MAX_SERIES } from './series.ts';
import type { EdgeTraffic } from './traffic-metrics.ts';

const NAMES: Pick<FlowNames, 'container' | 'identityLabels' | 'serviceName' | 'dnsNames'> = {
  // containers have their name as address
  container: (_, name, identity) => (identity === 300 ? { name, identity, labels: [] } : undefined),
  identityLabels: () => [],
  serviceName: () => undefined,
  dnsNames: (address) => (address === '203.0.113.1' ? ['api.test'] : []),
};

const WEB_TO_DB: EdgeTraffic = {
  ...{ source: 'web', sourceEndpoint: 1, sourceIdentity: 300, protocol: 6 },
  ...{ destination: 'db', destinationEndpoint: 2, destinationIdentity: 300, destinationPort: 80 },
  ...{ opened: 4, accepted: 2, refused: 1, sent: 100, received: 5000 },
};

function counted(changes: Partial<EdgeTraffic>[]): FlowMetrics {
  const metrics = new FlowMetrics();
  metrics.addTraffic(
    changes.map((change) => ({ ...WEB_TO_DB, ...change })),
    NAMES as FlowNames,
  );
  return metrics;
}

/** Returns "LABEL VALUES… VALUE" for each series. */
function lines(metrics: FlowMetrics, name: string): string[] {
  const samples = listSamples(metrics.read()).filter((sample) => sample.name === `weir_${name}_total`);
  return samples.map(({ labels, value }) => [...Object.values(labels), value].join(' '));
}

test('bytes and connections add up over the ports of a pair', () => {
  const metrics = counted([{}, { destinationPort: 81 }]);
  assert.deepEqual(lines(metrics, 'traffic_bytes'), ['web db TCP sent 200', 'web db TCP received 10000']);
  assert.deepEqual(
    ['opened', 'accepted', 'refused'].flatMap((outcome) => lines(metrics, `connections_${outcome}`)),
    ['web db TCP 8', 'web db TCP 4', 'web db TCP 2'],
  );
});

test("traffic counts on the client's host, or on the server's if the client is no container", () => {
  const metrics = counted([
    { destination: 'far', destinationEndpoint: 0 },
    { source: 'far', sourceEndpoint: 0 },
    { source: '', sourceEndpoint: 0, sourceIdentity: 0x100_0001 },
    { source: '192.0.2.7', sourceEndpoint: 0, sourceIdentity: 6 },
    { destination: '203.0.113.1', destinationEndpoint: 0, destinationIdentity: 2 },
  ]);
  assert.deepEqual(lines(metrics, 'connections_opened'), [
    'web far TCP 4',
    'world db TCP 4',
    'remote-node db TCP 4',
    'web api.test TCP 4',
  ]);
});

test('the series of traffic are limited, and end with their containers', () => {
  const metrics = counted(Array.from({ length: 3000 }, (_, i) => ({ destination: `db${i}` })));
  const sent = lines(metrics, 'traffic_bytes').filter((line) => line.includes(' sent '));
  assert.ok(sent.length < MAX_SERIES.counter / 8);
  assert.equal(
    sent.reduce((sum, line) => sum + Number(line.split(' ').at(-1)), 0),
    300_000,
  );
  for (const now of [0, 120_000]) metrics.expire(new Set(), now);
  assert.deepEqual([...lines(metrics, 'traffic_bytes'), ...lines(metrics, 'connections_opened')], []);
});
