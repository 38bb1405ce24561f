/** The real router and routes for tests, on constant data: three endpoints, two identities, two services, one rule. */
import type { Express } from 'express';
import {
  type api,
  type AuditChange,
  type Call,
  OPERATIONS,
  type Routes,
  silentLog,
  UserError,
} from '../../base/core/index.ts';
import { sketchOf } from '../../base/core/sketch.test-support.ts';
import type { Entry, Store } from '../../base/kvstore/index.ts';
import { Questions, storeRoutes } from '../../cluster/index.ts';
import { type BlockLists, blockRoutes } from '../../features/block/index.ts';
import { kubernetesRoutes } from '../../features/kubernetes/feature.ts';
import { allowRoutes } from '../../features/sandbox/feature.ts';
import { secretRoutes } from '../../features/secrets/index.ts';
import { clusterRoutes } from '../../features/multi-host/index.ts';
import { parseTrace } from '../../features/trace/feature.ts';
import type { EndpointView } from '../../network/endpoint/index.ts';
import {
  bpfRoutes,
  configRoutes,
  endpointRoutes,
  Extensions,
  type PolicyFile,
  policyRoutes,
  serviceRoutes,
} from '../../network/index.ts';
import type { ServiceView } from '../../network/service/index.ts';
import { ClusterFlows, FlowLog, flowRoutes, monitorRoutes } from '../../observe/index.ts';
import { REQUEST_CHECKS } from './request-checks.gen.ts';
import { createRouter } from './router.ts';

function endpoint(id: number, change: Partial<EndpointView> = {}): EndpointView {
  return {
    ...{
      key: `e${id}`.padEnd(64, '0'),
      endpointId: id,
      hostInterface: `weir${id}`,
      networkId: 'n1',
      network: 'app-net',
    },
    ...{
      containerId: `c0ffee${id}`.padEnd(64, '0'),
      containerName: `app${id}`,
      project: 'shop',
      service: 'web',
    },
    ...{ ipv4: `10.210.0.${id}`, ipv6: '', mac: `02:42:0a:d2:00:0${id}`, identity: 256 + id },
    ...{ labels: [], ports: [], audit: false, state: 'ready' },
    ...change,
  };
}

const LABELS = new Map([
  [1, ['reserved:host']],
  [257, ['container:id=app1', 'weir:network=app-net']],
  [258, ['container:id=app2', 'weir:network=app-net', 'weir:network=back']],
]);

const KEYS: Entry[] = [
  { key: 'networks/shop', revision: 4, value: { Name: 'shop' } },
  { key: 'trust/authority', revision: 3, value: { key: 'secret' } },
];

const sampleStore: Pick<Store, 'list' | 'watch' | 'probe'> = {
  probe: () => Promise.resolve(),
  list: (prefix) => Promise.resolve(KEYS.filter(({ key }) => key.startsWith(prefix))),
  watch: (prefix, onEvent) => {
    onEvent({ type: 'resync', entries: KEYS.filter(({ key }) => key.startsWith(prefix)), revision: 4 });
    onEvent({ type: 'delete', key: `${prefix}old`, revision: 5 });
    return { close: () => {} };
  },
};

export const sampleFlow: api.Flow = {
  time: '2026-01-02T03:04:05.000000006Z',
  type: 'drop',
  verdict: 'dropped',
  reason: 'Policy denied',
  reasonCode: 133,
  direction: 'ingress',
  source: {
    ip: '10.210.0.2',
    port: 4242,
    identity: 258,
    labels: ['container:id=app2'],
    endpointId: 2,
    containerName: 'app2',
  },
  destination: {
    ip: '10.210.0.1',
    port: 80,
    identity: 257,
    labels: [],
    endpointId: 1,
    containerName: 'app1',
  },
  protocol: 'TCP',
  tcpFlags: ['SYN'],
  ctState: 'new',
  rule: 0,
  ruleLabels: [],
  policyRevision: 1,
  length: 74,
  interface: 'weir1',
  summary: '10.210.0.2:4242 -> 10.210.0.1:80 tcp SYN',
};

const WEB: ServiceView = {
  ...{ id: 65_536, name: 'web', networkId: 'n1', network: 'app-net', port: 80, protocol: 'tcp' },
  ...{ addresses: ['10.210.0.9'], hostPorts: [], names: ['web.weir'], origins: ['labels'] },
  ...{ affinitySeconds: 0, backends: [] },
};
const PORT = {
  id: 1,
  protocol: 'tcp',
  hostAddress: '0.0.0.0',
  hostPort: 8080,
  address: '10.210.0.1',
  port: 80,
};
const BLOCK_CHANGE = { list: 'manual', entries: 1, added: 1, removed: 0, warnings: [] };

/** `record` is called for what would change the agent. */
function sampleParts(record: (...call: unknown[]) => void): never {
  const second = { containerName: 'app2', containerId: 'c0ffee2'.padEnd(64, '0'), identity: 258 };
  const views = [endpoint(1), endpoint(2), endpoint(3, { ...second, network: 'back', ipv6: 'fd00::3' })];
  const plan = (files: PolicyFile[]) => {
    if (JSON.stringify(files).includes('wrong'))
      throw new UserError('POLICY_INVALID', '$[0].wrong: unknown field');
    return { revision: 2, after: [], imported: files.map(() => ({ endpointSelector: {} })) };
  };
  const entries = () => [
    [{ generation: 1, subject: 258, peer: 0, protocol: 6, prefixLength: 0 }, { rule: 1 }],
  ];
  return {
    config: { nodeName: 'host1' },
    settings: [{ name: 'policy-audit-mode', value: 'disable', source: 'default' }],
    extensions: new Extensions(),
    questions: new Questions(),
    labelsOf: (id: number) => LABELS.get(id) ?? [],
    identities: {
      list: () => [1, 257].map((id) => ({ id, labels: LABELS.get(id), endpoints: Number(id > 1) })),
    },
    endpoints: {
      list: () => views,
      setAudit: async (key: string, audit: boolean) => {
        record('audit', key);
        views.find((view) => view.key === key)!.audit = audit;
      },
    },
    datapath: {
      audit: false,
      enforcement: { enforced: () => ({ ingress: true, egress: false }), declared: [], context: {} },
      overlay: { list: () => new Map() },
      ports: { list: () => [{ ...PORT, key: views[0]?.key }] },
      policyMap: { generation: 1 },
      object: { maps: { policy: { entries } } },
    },
    policy: {
      revision: 1,
      select: () => [],
      plan,
      import: async (files: PolicyFile[], options: object) => (record('import', files, options), plan(files)),
      delete: async (which: unknown) => (record('delete', which), { revision: 3, count: 1 }),
      wait: async (revision: number) => ({ reached: revision <= 1 }),
    },
    networks: { list: () => [] },
    policyLabels: { follow: async () => {} },
    audited: (_call: unknown, _event: string, change: () => unknown) => change(),
    services: { list: () => [WEB] },
    serviceCommands: {
      create: async () => [WEB],
      update: async () => [WEB],
      delete: async (name: string) => ({ count: Number(name === 'web'), containers: [] }),
    },
    secrets: {},
    managed: {},
    networkCommands: {},
  } as never;
}

export interface SampleApi {
  app: Express;
  /** The changes that have reached the agent. */
  calls: unknown[];
  audited: AuditChange[];
}

/** An operation that has no real route here only checks its request. `routes` replaces some. */
export function sampleApi(routes: Routes = {}): SampleApi {
  const [calls, audited]: [unknown[], AuditChange[]] = [[], []];
  const parts = sampleParts((...call) => void calls.push(call));
  const checking = Object.keys(OPERATIONS).map((id) => [
    id,
    (call: Call) => (REQUEST_CHECKS[id]?.body && call.body()) ?? {},
  ]);
  const source = { log: new FlowLog(), node: 'host1', version: '1.0.0', addressOf: () => undefined };
  const changed = async () => BLOCK_CHANGE;
  const all: Routes = {
    ...Object.fromEntries(checking),
    ...configRoutes(parts),
    ...endpointRoutes(parts),
    ...policyRoutes(parts),
    ...serviceRoutes(parts, (_call, change) => change()),
    ...bpfRoutes(parts),
    ...storeRoutes(sampleStore, undefined),
    ...flowRoutes(new ClusterFlows({ ...source, questions: new Questions() })),
    ...monitorRoutes(parts),
    ...blockRoutes(sketchOf<BlockLists>({ add: changed, delete: changed, import: changed })),
    ...allowRoutes(parts),
    ...secretRoutes(parts),
    ...clusterRoutes(parts),
    ...kubernetesRoutes(parts),
    tracePolicy: ({ body }) => (calls.push(['trace', parseTrace(body())]), sketchOf<api.TraceResult>({})),
    ...routes,
  };
  const auditLog = { write: (_source: unknown, change: AuditChange) => void audited.push(change) };
  return { app: createRouter(all, { log: silentLog, auditLog }), calls, audited };
}
