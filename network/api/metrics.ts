/**
 * Builds the Prometheus metrics that describe the agent's current state: its process, `weir status`, packet counters,
 * endpoints, policy, addresses and stores. They are computed at each scrape. A metric that Cilium has too is named
 * after Cilium's.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import {
  type api,
  type Checks,
  counter,
  gauge,
  type Metric,
  readBuild,
  type Supervisor,
} from '../../base/core/index.ts';
import { collectStatus } from '../../base/feature/index.ts';
import type { IdentityAllocator } from '../../base/identity/index.ts';
import type { Store } from '../../base/kvstore/index.ts';
import { dropReason, DropReason } from '../../bpf/index.ts';
import type { Cluster } from '../../cluster/index.ts';
import type { Ipam } from '../../ipam/index.ts';
import type { Datapath } from '../datapath/index.ts';
import type { Endpoints } from '../endpoint/index.ts';
import type { PolicyRepository } from '../policy/repository.ts';
import type { Rollback } from '../policy/rollback.ts';
import { bpfViews } from './bpf.ts';

/** A store that does not answer within this time is reported as down. */
const PROBE_MS = 1_000;
const HEALTH = ['ok', 'warning', 'failure'];
const STATES: api.EndpointState[] = [
  'restoring',
  'creating',
  'waiting-for-identity',
  'ready',
  'disconnecting',
];
/** The directions with default deny. The index is 1 for ingress plus 2 for egress. */
const ENFORCEMENTS = ['none', 'ingress', 'egress', 'both'];

interface Sources {
  supervisor: Supervisor;
  store: Store;
  identities: IdentityAllocator;
  ipam: Ipam;
  datapath: Datapath;
  policy: PolicyRepository;

  endpoints: Endpoints;
  labelsOf: (identity: number) => string[];
  cluster: Cluster | undefined;
}

export async function agentMetrics(parts: Sources, checks: Checks): Promise<Metric[]> {
  const [status, stores] = await Promise.all([collectStatus(checks, parts.supervisor), storeMetrics(parts)]);
  return [
    ...processMetrics(parts),
    ...statusMetrics(status),
    ...packetMetrics(parts),
    ...endpointMetrics(parts),
    ...policyMetrics(parts),
    ...addressMetrics(parts),

    ...stores,
  ];
}

/** The series of one metric, each with its labels and its value. */
type Rows = [Record<string, string>, number][];

/** Counts how often each value occurs. The `known` values get a series even if their count is 0. */
function tally(label: string, values: readonly string[], known: readonly string[]): Rows {
  const counts = new Map(known.map((value) => [value, 0]));
  for (const value of values) counts.set(value, (counts.get(value) ?? 0) + 1);
  return [...counts].map(([value, count]) => [{ [label]: value }, count]);
}

function processMetrics({ supervisor }: Sources): Metric[] {
  const { user, system } = process.cpuUsage();
  return [
    gauge('weir_version', 'Version of the agent', [
      [{ version: readBuild().version, revision: readBuild().commit }, 1],
    ]),
    counter('weir_process_cpu_seconds_total', 'CPU time of the agent', (user + system) / 1e6),
    gauge('weir_process_resident_memory_bytes', 'Memory of the agent', process.memoryUsage.rss()),
    gauge('weir_process_start_time_seconds', 'Start of the agent', Math.round(performance.timeOrigin / 1000)),
    gauge('weir_controllers_failing', 'Background tasks that wait for a retry', supervisor.failing.length),
  ];
}

/**
 * Returns the metrics that are derived from `weir status`. They include the usage of maps, because counting their
 * entries again would be slow.
 */
function statusMetrics({ components }: api.Status): Metric[] {
  const states = Object.entries(components).flatMap(([component, actual]): Rows =>
    HEALTH.map((state) => [{ component, state }, Number(state === actual.state)]),
  );
  const maps = Object.entries(components['maps']?.details ?? {}).map(([name, usage]) => {
    const [used = 0, size = 1] = String(usage).split('/').map(Number);
    return { labels: { map_name: name }, used, size };
  });
  const pressure: Rows = maps.map(({ labels, used, size }) => [labels, used / size]);
  const capacity: Rows = maps.map(({ labels, size }) => [labels, size]);
  const slots = Number(components['requests']?.details?.['slots'] ?? 0);
  return [
    gauge('weir_status', 'Whether a component of weir status has this state', states),
    gauge('weir_bpf_map_pressure', 'Used part of the entries of a map', pressure),
    gauge('weir_bpf_map_capacity', 'Entries that a map can hold', capacity),
    gauge('weir_proxy_redirects', 'Combinations of rules on requests that the proxies enforce', slots),
  ];
}

/**
 * Returns the datapath's packet counters. Those for forwarded packets (reason 0) and policy drops are included even while
 * they are 0, so that Prometheus's `rate` sees their first packets.
 */
function readCounters({ datapath, labelsOf }: Sources): api.BpfMetric[] {
  const counted = bpfViews(datapath, labelsOf).metrics();
  const zeroCounters = [0, DropReason.DROP_POLICY].flatMap((reasonCode) =>
    (['ingress', 'egress'] as const)
      .filter((side) => !counted.some((item) => item.reasonCode === reasonCode && item.direction === side))
      .map((direction) => ({ reason: dropReason(reasonCode), reasonCode, direction, packets: 0, bytes: 0 })),
  );
  return [...counted, ...zeroCounters];
}

function packetMetrics(parts: Sources): Metric[] {
  const counters = readCounters(parts);
  const rows = (isDrop: boolean, unit: 'packets' | 'bytes'): Rows =>
    counters
      .filter(({ reasonCode }) => (reasonCode !== 0) === isDrop)
      .map((item) => [
        { direction: item.direction.toUpperCase(), ...(isDrop && { reason: item.reason }) },
        item[unit],
      ]);
  return [
    counter('weir_forward_count_total', 'Forwarded packets', rows(false, 'packets')),
    counter('weir_forward_bytes_total', 'Forwarded bytes', rows(false, 'bytes')),
    counter('weir_drop_count_total', 'Dropped packets', rows(true, 'packets')),
    counter('weir_drop_bytes_total', 'Dropped bytes', rows(true, 'bytes')),
  ];
}

function endpointMetrics({ endpoints, datapath, identities }: Sources): Metric[] {
  const all = endpoints.list();
  const states = all.map(({ state }) => state);
  const enforcements = all.map(({ identity, audit }) => {
    const { ingress, egress } = datapath.enforcement.enforced(identity);
    const sides = ENFORCEMENTS[Number(ingress) + 2 * Number(egress)] ?? 'none';
    return sides !== 'none' && (audit || datapath.audit) ? `audit-${sides}` : sides;
  });
  return [
    gauge('weir_endpoint', 'Endpoints of this host', all.length),
    gauge('weir_endpoint_state', 'Endpoints by state', tally('endpoint_state', states, STATES)),
    gauge(
      'weir_policy_endpoint_enforcement_status',
      'Endpoints by the directions that deny by default',
      tally('enforcement', enforcements, ENFORCEMENTS),
    ),
    gauge('weir_identity', 'Identities of this host, with the reserved ones', identities.list().length),
  ];
}

function policyMetrics({ policy, datapath }: Sources): Metric[] {
  const declared = datapath.enforcement.declared.filter(
    ({ isDefault, secret }) => isDefault !== true && !secret,
  );

  return [
    gauge('weir_policy', 'Rules, imported and from labels', policy.rules.length + declared.length),
    gauge('weir_policy_max_revision', 'Revision of the policy in force', policy.revision),
  ];
}

function addressMetrics({ ipam }: Sources): Metric[] {
  const pools = ipam.list();
  const rows = (field: 'allocated' | 'capacity'): Rows =>
    pools.map((pool) => [
      { family: pool.cidr.includes(':') ? 'ipv6' : 'ipv4', pool: pool.range },
      pool[field],
    ]);
  return [
    gauge('weir_ip_addresses', 'Allocated addresses', rows('allocated')),
    gauge('weir_ipam_capacity', 'Usable addresses', rows('capacity')),
  ];
}

function isUp(store: Store): Promise<boolean> {
  const answer = store.probe().then(
    () => true,
    () => false,
  );
  return Promise.race([answer, sleep(PROBE_MS, false, { ref: false })]);
}

async function storeMetrics({ store, cluster }: Sources): Promise<Metric[]> {
  const rows: Rows = [[{ scope: 'local' }, Number(await isUp(store))]];
  if (cluster !== undefined) rows.push([{ scope: 'cluster' }, Number(await isUp(cluster.store))]);
  return [gauge('weir_kvstore_up', 'Whether the store works', rows)];
}

/** Starts to count the changes of the policy. Returns a function that reads the counters. */
export function countPolicyChanges({
  policy,
  rollback,
}: {
  policy: PolicyRepository;
  rollback: Rollback;
}): () => Metric[] {
  let changes = 0;
  policy.onChange.add(() => void changes++);
  return () => [
    counter('weir_policy_change_total', 'Changes of the imported policy', [
      [{ outcome: 'success' }, changes],
    ]),
    counter('weir_policy_rollbacks_total', 'Changes of the policy that were rolled back', rollback.count),
    gauge(
      'weir_policy_pending',
      'Whether a change of the policy waits for a confirmation',
      Number(rollback.waiting !== undefined),
    ),
  ];
}
