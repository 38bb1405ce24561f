import assert from 'node:assert/strict';
import { test } from 'node:test';
import { type api, HostError, UserError } from '../../../base/core/index.ts';
import { serverWarnings, type Sources } from './server-warnings.ts';

function service(id: number, containerName: string): api.Endpoint {
  const [network, name] = containerName.split('-');
  const compose = [`project=${network}`, `service=${name}`].map(
    (each) => `container:com.docker.compose.${each}`,
  );
  const labels = [`weir:network=${network}`, ...compose];
  return { containerName, containerId: containerName, network, identity: { id, labels } } as api.Endpoint;
}

const endpoints = [
  service(1, 'shop-web-1'),
  service(2, 'shop-cache-2'),
  service(2, 'shop-cache-1'),
  service(3, 'blog-cache-1'),
  service(4, 'shop-open-1'),
];
const SOURCES: Sources = {
  allEndpoints: async () => ({ endpoints, unavailable: [] }),
  traceInCluster: async ({ destination }) => ({
    verdict: destination.endpoint === 'container-id:shop-open-1' ? 'allowed' : 'denied',
    reason: 'no rule',
    advice: ['Add one'],
  }),
};

test('an allow warns once of a server that still denies it, however the entry names that server', async () => {
  const servers = {
    cache: ['shop-cache-1'],
    'shop-cache-2': ['shop-cache-2'],
    'cache@blog': ['blog-cache-1'],
    'com.docker.compose.project=shop': ['shop-cache-1'],
    open: [],
    absent: [],
    'a.example': [],
  };
  for (const [peer, names] of Object.entries(servers))
    assert.deepEqual(
      await serverWarnings(SOURCES, 'shop-web-1', [`${peer}:6379`]),
      names.map((name) => `shop-web-1 still cannot reach ${name} on 6379/TCP: no rule. Add one`),
    );
});

test('an allow says which hosts it could not ask about their servers', async () => {
  const sources: Sources = {
    allEndpoints: async () => ({ endpoints, unavailable: [{ node: 'h2', reason: 'no answer' }] }),
    traceInCluster: () => Promise.reject(new HostError('CLUSTER_UNREACHABLE', 'h3 is silent')),
  };
  assert.match((await serverWarnings(sources, 'shop-web-1', ['cache:6379'])).join(), /h3 is silent.*host h2/);
  assert.deepEqual(await serverWarnings(sources, 'shop-web-1', ['a.example:443']), []);
});

test('a server that has ended causes no warning, and a bug of the trace is not hidden', async () => {
  const warningsWith = (reason: Error): Promise<string[]> =>
    serverWarnings({ ...SOURCES, traceInCluster: () => Promise.reject(reason) }, 'shop-web-1', [
      'cache:6379',
    ]);
  assert.deepEqual(await warningsWith(new UserError('ENDPOINT_NOT_FOUND', 'it has ended')), []);
  await assert.rejects(warningsWith(new RangeError('a bug')), RangeError);
});
