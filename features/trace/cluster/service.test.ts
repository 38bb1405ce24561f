import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { api } from '../../../base/core/index.ts';
import { sketchOf } from '../../../base/core/sketch.test-support.ts';
import type { TraceSources } from '../sources.ts';
import { withBackend } from './service.ts';

const member = (name: string) => ({ key: `e-${name}`, containerName: name });
const web = {
  ...{ name: 'web', network: 'app', port: 80, protocol: 'tcp' as const, addresses: ['10.1.0.200'] },
  backends: ['a', 'b'].map((name) => ({ address: '10.1.0.2', port: 8080, member: member(name) })),
};
const sources = sketchOf<TraceSources>({
  services: {
    list: () => [
      web,
      { ...web, name: 'empty', backends: [] },
      {
        ...web,
        name: 'mixed',
        backends: [
          { port: 80, member: member('a') },
          { port: 80, member: member('c') },
        ],
      },
      { ...web, name: 'db', backends: [{ address: '192.0.2.10', port: 5432 }] },
      { ...web, name: 'db', network: 'back', backends: [{ address: '192.0.2.11', port: 5432 }] },
    ],
  },
  endpoints: {
    list: () => [
      { key: 'e-a', containerName: 'a', identity: 300 },
      { key: 'e-b', containerName: 'b', identity: 300 },
      { key: 'e-c', containerName: 'c', identity: 301 },
    ],
  },
});

function trace(endpoint: string, ...dports: api.TracePort[]) {
  const { destination, dports: ports } = withBackend(sources, {
    source: { labels: ['a'] },
    destination: { endpoint },
    dports,
  });
  return { destination, ports };
}

test('traces to a backend and its port', () => {
  const want = {
    destination: { endpoint: 'docker-endpoint:e-a' },
    ports: [
      {
        port: 8080,
        protocol: 'TCP',
        frontend: { kind: 'service', port: 80, service: ['web', '10.1.0.200'] },
      },
    ],
  };
  assert.deepEqual(trace('service:web'), want);
  assert.deepEqual(trace('service:app/web', { port: 80, protocol: 'ANY' }), want);
  assert.deepEqual(trace('service:back/db').destination, { address: '192.0.2.11' });
  assert.deepEqual(trace('web'), { destination: { endpoint: 'web' }, ports: [] });
});

for (const [endpoint, port, message] of [
  ['service:shop', 80, 'no service shop on this host'],
  ['service:db', 80, '2 networks have a service db'],
  ['service:web', 8080, 'trace: service web has no port 8080/tcp'],
  ['service:empty', 80, 'trace: service empty has no backend'],
  ['service:mixed', 80, 'trace: the backends of service mixed have different labels'],
] as const) {
  test(`refuses ${endpoint} with port ${port}: ${message}`, () => {
    assert.throws(() => trace(endpoint, { port, protocol: 'TCP' }), { message });
  });
}
