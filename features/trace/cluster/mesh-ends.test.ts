import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { api } from '../../../base/core/index.ts';
import { sketchOf } from '../../../base/core/sketch.test-support.ts';
import { meshIdentity } from '../../../base/identity/index.ts';
import type { ServiceView } from '../../../network/service/index.ts';
import type { MeshTraceSources } from '../sources.ts';
import { findMeshEnds } from './mesh-ends.ts';
import { withoutOwnCluster } from './own-ends.ts';

const SERVICE = 'container:com.docker.compose.service=api';
const LABELS = [SERVICE, 'weir:cluster=us', 'weir:network=shop'];
const API = { cluster: 'us', node: 'far', name: 'shop-api-1', aliases: ['backend'], labels: LABELS };
const sources = sketchOf<MeshTraceSources>({
  meshSettings: {
    self: { name: 'eu' },
    peers: new Map([['us', { name: 'us', cidr: '10.222.0.0/16', index: 1, secret: '', addresses: [] }]]),
  },
  mesh: { current: { view: { containers: new Map([['10.222.0.9', API]]) } } },
  datapath: { enforcement: { identities: { all: [{ labels: [SERVICE] }] } } },
  labelsOf: () => LABELS,
  services: {
    list: () => [sketchOf<ServiceView>({ name: 'store', backends: [], peers: [{ address: '10.222.0.9' }] })],
  },
});

test('finds a container of another cluster by its names, address and labels', () => {
  const names = ['api@us', 'shop-api-1@us', 'fqdn:backend.us.weir', 'fqdn:store.us.weir'].map((name) => ({
    labels: [name],
  }));
  const labels = ['com.docker.compose.service=api', 'weir:cluster=us'];
  const named = { containerName: 'shop-api-1', node: 'far', cluster: 'us' };
  for (const party of [...names, { address: '10.222.0.9' }, { labels }])
    assert.deepEqual(findMeshEnds(sources, party), [{ labels: LABELS, named }], JSON.stringify(party));
  assert.deepEqual(findMeshEnds(sources, { identity: meshIdentity(1, 256) }), [{ labels: LABELS }]);
});

test('finds none for parties of this cluster and of the world', () => {
  const parties: api.TraceParty[] = [
    { labels: [SERVICE] },
    { labels: ['fqdn:web.shop.weir'] },
    { address: '10.221.0.9' },
    { identity: 256 },
  ];
  for (const party of parties) assert.deepEqual(findMeshEnds(sources, party), []);
});

test('refuses unknown clusters, and names and addresses that a cluster does not have', () => {
  assert.throws(() => findMeshEnds(sources, { labels: ['api@mars'] }), { hint: 'write api@eu or api@us' });
  assert.throws(() => findMeshEnds(sources, { labels: ['db@us'] }), { code: 'ENDPOINT_NOT_FOUND' });
  assert.throws(() => findMeshEnds(sources, { address: '10.222.0.10' }), { code: 'TRACE_INVALID' });
});

test('the name of this cluster stands for its own services and containers', () => {
  const parties = [['api@eu'], ['fqdn:db.eu.weir'], ['role=db', 'weir:cluster=eu']];
  assert.deepEqual(
    parties.map(
      (labels) =>
        withoutOwnCluster(sources, { source: { labels }, destination: { identity: 1 }, dports: [] }).source,
    ),
    [{ labels: [SERVICE] }, { endpoint: 'container-name:db' }, { labels: ['role=db'] }],
  );
});
