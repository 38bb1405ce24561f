import assert from 'node:assert/strict';
import test from 'node:test';
import type { api } from '../../../base/core/index.ts';
import { sketchOf } from '../../../base/core/sketch.test-support.ts';
import type { TraceSources } from '../sources.ts';
import { labelsOfParty } from './party.ts';

const WEB = ['container:id=web', 'weir:network=app'];
const LABELS = new Map([
  [1, ['reserved:host']],
  [2, ['reserved:world']],
  [300, WEB],
  [0x1000001, ['cidr:192.0.2.0/24']],
]);
const sources = sketchOf<TraceSources>({
  endpoints: {
    list: () => [{ identity: 300, ipv4: '10.210.0.9', endpointId: 7, containerName: 'web', ipv6: '' }],
  },
  datapath: {
    endpoints: { list: () => [] },
    ports: { list: () => [] },
    enforcement: {
      named: { namesOf: (address: string) => (address === '198.51.100.80' ? ['api.example'] : []) },
    },
    overlay: { list: () => new Map() },
    ipcache: {
      sources: {
        floating: [],
        host: ['10.0.0.5', 'fe80::1'],
        nodes: [{ address: '10.0.0.6', host: '10.0.0.6' }],
        cluster: ['10.210.0.0/16'],
      },
    },
  },
  labelsOf: (id: number) => LABELS.get(id) ?? [],
});
const endpoints = [
  sketchOf<api.Endpoint>({
    id: 7,
    containerId: 'c0ffee',
    containerName: 'web',
    identity: { id: 300, labels: WEB },
  }),
];

const labelsOf = (party: api.TraceParty): string[] => labelsOfParty(sources, party, endpoints);

for (const { name, party, labels } of [
  { name: 'labels', party: { labels: ['a=1', 'b'] }, labels: ['a=1', 'b'] },
  { name: 'an endpoint by number', party: { endpoint: '7' }, labels: WEB },
  { name: 'an endpoint by container name', party: { endpoint: 'container-name:web' }, labels: WEB },
  { name: 'an identity', party: { identity: 300 }, labels: WEB },
  { name: 'a CIDR identity', party: { identity: 0x1000001 }, labels: ['cidr:192.0.2.0/24'] },
  { name: "a container's address", party: { address: '10.210.0.9' }, labels: WEB },
  { name: "the host's address", party: { address: '10.0.0.5' }, labels: ['reserved:host'] },
  {
    name: 'the address of another host',
    party: { address: '10.0.0.6' },
    labels: ['reserved:remote-node', 'cidr:10.0.0.6/32'],
  },
  { name: 'an external address', party: { address: '192.0.2.7' }, labels: ['cidr:192.0.2.7/32'] },
  { name: 'an external prefix', party: { address: '2001:db8::/32' }, labels: ['cidr:2001:db8::/32'] },
  { name: 'an address as a cidr label', party: { labels: ['cidr:10.210.0.9'] }, labels: WEB },
]) {
  test(`finds the labels of ${name}`, () => assert.deepEqual(labelsOf(party), labels));
}

for (const { name, party, code } of [
  { name: 'an unknown endpoint', party: { endpoint: 'db' }, code: 'ENDPOINT_NOT_FOUND' },
  { name: 'an unknown identity', party: { identity: 301 }, code: 'IDENTITY_NOT_FOUND' },
  { name: 'an invalid address', party: { address: '10.210' }, code: 'BAD_CIDR' },
  { name: 'a prefix with host bits', party: { address: '10.0.0.1/8' }, code: 'BAD_CIDR' },
  {
    name: 'an unused address of the cluster',
    party: { address: '10.210.0.77' },
    code: 'TRACE_INVALID',
  },
]) {
  test(`rejects ${name}`, () => assert.throws(() => labelsOf(party), { code }));
}
