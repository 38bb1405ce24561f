/** Previews an import on a host with four containers. */
import assert from 'node:assert/strict';
import type { api } from '../../base/core/index.ts';
import { sketchOf } from '../../base/core/sketch.test-support.ts';
import type { Connection } from '../../network/datapath/index.ts';
import { compileHostPolicy, parsePolicy, type Rule } from '../../policy/index.ts';
import { previewImport } from './preview/preview.ts';
import type { PreviewSources } from './sources.ts';

const LABELS = new Map([
  [1, ['reserved:host']],
  [2, ['reserved:world']],
  [300, ['container:id=web', 'weir:network=app']],
  [301, ['container:id=client', 'weir:network=app']],
  [302, ['container:id=inner', 'weir:network=inner']],
]);
export const ADDRESSES = { web: '10.210.0.1', client: '10.210.0.2', twin: '10.210.0.3', inner: '10.210.0.4' };
/** The address of api.example, which web and client have resolved. */
export const NAMED = '203.0.113.7';
const IDENTITIES = { web: 300, client: 301, twin: 301, inner: 302 };
const NAMES = ['web', 'client', 'twin', 'inner'] as const;

const HOST = { name: 'one', labels: [] };
/** Open connections to a process of the host. */
const TO_HOST = ['198.51.100.7', '192.0.2.9', ADDRESSES.web].map((address) => ({
  protocol: 6,
  source: { address, port: 40_000 },
  destination: { address: '192.168.77.1', port: 5432 },
}));

export function connection(change: Partial<Connection>): Connection {
  return {
    source: ADDRESSES.client,
    sourcePort: 40_000,
    destination: ADDRESSES.web,
    destinationPort: 80,
    protocol: 6,
    sourceIdentity: 301,
    destinationIdentity: 300,
    expiresSeconds: 9,
    generation: 1,
    replied: true,
    closing: false,
    published: false,
    message: 0,
    ...change,
  };
}

function sourcesWith(connections: Connection[]): PreviewSources {
  const endpoints = NAMES.map((name, at) => {
    const identity = IDENTITIES[name];
    return {
      key: name,
      endpointId: at + 1,
      containerId: name,
      containerName: name,
      ipv4: ADDRESSES[name],
      ipv6: '',
      identity,
    };
  });
  const owned = endpoints.map(({ identity }) => ({ owner: { identity, noWorld: identity === 302 } }));
  const groups: Record<string, number> = { app: 2, inner: 3 };
  return sketchOf<PreviewSources>({
    endpoints: { list: () => endpoints },
    datapath: {
      endpoints: { list: () => owned },
      ports: { list: () => [{ key: 'web', protocol: 'tcp', port: 8080 }] },
      conntrack: { list: () => Promise.resolve(connections) },
      overlay: { list: () => new Map() },
      object: { maps: { endpoint: new Map(), bridged: new Map(), ipcache: new Map(), node: new Map() } },
      ipcache: { sources: { cluster: ['10.210.0.0/16'], nodes: [], host: [] } },
      enforcement: {
        declared: [],
        ofKubernetes: [],
        named: { namesOf: () => ['api.example'] },
        context: { mode: 'default', groupOf: (name: string) => groups[name] ?? 0 },
      },
    },
    meshSettings: undefined,
    hostFirewall: {
      host: HOST,
      policyOf: (rules: readonly Rule[]) => compileHostPolicy(rules, HOST),
      isClusterHost: () => false,
    },
    hostConnections: () => Promise.resolve(TO_HOST),
    learnedNames: {
      all: () => [
        { container: 'client', name: 'api.example', address: NAMED },
        { container: 'web', name: 'api.example', address: NAMED },
      ],
    },
    identities: { list: () => [300, 301, 302].map((id) => ({ id, labels: LABELS.get(id), endpoints: 1 })) },
    networks: { list: () => [{ name: 'app' }, { name: 'inner' }], bridges: () => [] },
    config: { masqueradePorts: { first: 61_000, last: 65_535 }, nodeName: 'one', nodeLabels: [] },
    labelsOf: (id: number) => LABELS.get(id) ?? [],
  });
}

export async function preview(
  text: string,
  connections: Connection[] = [],
  before = '[]',
): Promise<api.PolicyPreview> {
  const [rules, imported] = [before, text].map((each) => parsePolicy(each, 'test'));
  assert.ok(rules && imported);
  const plan = { revision: 7, before: rules, after: imported, imported };
  return previewImport(sourcesWith(connections), plan);
}

export const WEB_FOR_TWO = `[{endpointSelector: {matchLabels: {id: web}}, ingress: [
  {fromEndpoints: [{matchLabels: {id: client}}], toPorts: [{ports: [{port: 80, protocol: TCP}]}]}]}]`;
