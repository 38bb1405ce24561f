/**
 * The API routes behind `weir cluster`, `weir node list` and `weir health`. This file also builds the cluster's
 * metrics, and writes changes of its membership to the audit log. Tokens and backups are never logged.
 */
import {
  type api,
  badRequest,
  type Call,
  clip,
  gauge,
  type Metric,
  type Routes,
  UserError,
} from '../../../base/core/index.ts';
import type { AuditLog } from '../../../base/feature/index.ts';
import type { Watch } from '../../../base/kvstore/index.ts';
import {
  BACKED_UP,
  formatProblem,
  listLastingTokens,
  revokeLastingToken,
  TEMPORARY,
  watchEviction,
  watchHosts,
} from '../../../cluster/index.ts';
import { nodeFacts } from '../../../network/index.ts';
import type { Findings } from '../health/findings.ts';
import { describeCluster, requireCluster } from './cluster-view.ts';
import { ClusterCommands } from './commands.ts';
import { clusterHealth, hostFindings } from './health.ts';

type Sources = ConstructorParameters<typeof ClusterCommands>[0] & Parameters<typeof clusterHealth>[0];

/** Returns the API routes of the cluster. The agent restarts after a change of its own membership. */
export function clusterRoutes(parts: Sources): Routes {
  const commands = new ClusterCommands(parts);
  // Awaits a command that creates a cluster, and writes `event` to the audit log if it succeeds.
  const begin = async (
    { audit }: Pick<Call, 'audit'>,
    event: string,
    made: Promise<api.JoinToken>,
  ): Promise<api.JoinToken> => {
    const token = await made;
    if (token.isUnchanged !== true) audit({ event, cluster: parts.managed.membership?.cluster });
    return token;
  };
  return {
    listNodes: () => nodeViews(parts),
    getClusterHealth: () => clusterHealth(parts),
    getCluster: () => describeCluster(parts),
    backUpCluster: () => commands.backUp(),
    createCluster: (call) => begin(call, 'cluster.init', commands.init(call.query)),
    restoreCluster: (call) =>
      begin(call, 'cluster.restore', commands.init({ ...call.query, backup: readBackup(call) })),
    recoverCluster: (call) => begin(call, 'cluster.recover', commands.recover(call.query)),
    joinCluster: async ({ body, audit }) => {
      const joined = await commands.join(body());
      if (joined.isUnchanged !== true)
        audit({ event: 'cluster.join', cluster: joined.name, replacedRules: joined.replacedRules });
      return joined;
    },
    leaveCluster: async ({ query: { force = false }, audit }) => {
      const left = await commands.leave({ force });
      audit({ event: 'cluster.leave', cluster: left.name, force });
      return left;
    },
    evictMember: async ({ id, audit }) => {
      const eviction = await commands.evict(id);
      audit({ event: 'cluster.evict', host: eviction.name });
      return eviction;
    },
    createToken: async ({ query: { rotate = false }, audit }) => {
      const token = await commands.token({ rotate });
      audit({ event: 'cluster.token', rotate });
      return token;
    },
    ...lastingTokenRoutes(parts, commands),
  };
}

function lastingTokenRoutes(parts: Sources, commands: ClusterCommands): Routes {
  return {
    listLastingTokens: () => listLastingTokens(requireCluster(parts).store),
    createLastingToken: async ({ id: name, body, audit }) => {
      const token = await commands.lastingToken({ ...body(), name });
      audit({ event: 'cluster.token-create', token: name });
      return token;
    },
    revokeLastingToken: async ({ id: name, audit }) => {
      const { store } = requireCluster(parts);
      await revokeLastingToken(store, name);
      audit({ event: 'cluster.token-revoke', token: name });
      return listLastingTokens(store);
    },
  };
}

/** Returns the backup in a request's body. Throws if it has another format, or a key that does not belong in a backup. */
function readBackup(call: Call<'restoreCluster'>): api.ClusterBackup {
  // The version is checked first, because another format may have other fields.
  const problem = formatProblem((call.json().value as { version?: unknown } | null)?.version);
  if (problem !== undefined)
    throw new UserError('STORE_VERSION', `read the backup: ${problem}`, {
      hint: 'use the version of weir that wrote it',
    });
  const { cluster, entries } = call.body();
  const at = entries.findIndex(({ key }) => !BACKED_UP.some((start) => key.startsWith(start)));
  if (at >= 0)
    throw badRequest(`$.entries[${at}].key is "${clip(entries[at]!.key)}", which no backup contains`);
  return { cluster, entries };
}

/** Resolves to the keys of the temporary hosts, as far as etcd answers. */
async function temporaryKeys({ cluster }: Sources): Promise<string[]> {
  if (cluster?.store.isConnected !== true) return [];
  return (await cluster.store.list(TEMPORARY).catch(() => [])).map(({ key }) => key);
}

/**
 * Returns the rows of `weir node list`: first the hosts whose agents run, then the others. A revision of 0 means unknown.
 */
async function nodeViews(parts: Sources): Promise<api.Node[]> {
  const { cluster, config, datapath, hosts, policy } = parts;
  const stateOf = (name: string): api.Node['state'] =>
    hosts?.health.isReady(name) ? 'ready' : 'unreachable';
  const paths = datapath.hosts.list();
  const nodes = cluster?.nodes.list() ?? [{ name: config.nodeName, isLocal: true, ...nodeFacts(parts) }];
  const applied = await cluster?.confirmations.read();
  const present = nodes.map(
    ({ name, address, version, labels, subnets, isTemporary, isLocal: local }): api.Node => ({
      name,
      address,
      version,
      ...(labels && { labels }),
      ...(isTemporary && { isTemporary }),
      prefixes: subnets,
      local,
      state: local ? 'ready' : stateOf(name),
      revision: local ? policy.revision : (applied?.get(name)?.policy ?? 0),
      routing: local ? config.routing : (paths.get(name)?.routing ?? 'vxlan'),
    }),
  );
  const temporary = await temporaryKeys(parts);
  const absent = [...paths]
    .filter(([name]) => cluster?.nodes.isPresent(name) === false)
    .map(([name, { address, routing }]): api.Node => ({
      name,
      address,
      routing,
      ...(temporary.includes(TEMPORARY + name) && { isTemporary: true }),
      prefixes: [],
      version: '',
      revision: 0,
      local: false,
      state: stateOf(name),
    }));
  return [...present, ...absent];
}

/** Logs which hosts join and leave. A host that is only switched off stays a member. */
export function auditMembers({ cluster }: Pick<Sources, 'cluster'>, log: AuditLog): Watch[] {
  if (cluster === undefined) return [];
  const write = (event: string, host: string): void =>
    log.write({ origin: 'cluster' }, { event, cluster: cluster.name, host });
  return [
    watchHosts(cluster.store, (host, isMember) => {
      if (host !== cluster.node) write(isMember ? 'cluster.host-joined' : 'cluster.host-left', host);
    }),
    watchEviction(cluster.store, cluster.node, () => write('cluster.evicted', cluster.node)),
  ];
}

type Rows = [Record<string, string>, number][];

export function clusterMetrics(parts: Sources): Metric[] {
  const { cluster, datapath, hosts } = parts;
  const present = cluster?.nodes.list().length ?? 1;
  const absent = [...datapath.hosts.list().keys()].filter((name) => cluster?.nodes.isPresent(name) === false);
  const findings = hostFindings(parts);
  const unready = findings.filter(({ name }) => hosts?.health.isReady(name) === false);
  const rows = (read: (host: Findings) => number | undefined): Rows =>
    findings.flatMap((host): Rows => {
      const value = read(host);
      return value === undefined ? [] : [[{ node: host.name }, value]];
    });
  return [
    gauge('weir_nodes_all_num', 'Hosts of the cluster', present + absent.length),
    gauge(
      'weir_unreachable_nodes',
      'Hosts that do not answer, or whose agent is not connected',
      unready.length,
    ),
    gauge(
      'weir_node_reachable',
      'Whether another host answers probes',
      rows(({ state }) => (state === 'unknown' ? undefined : Number(state === 'reachable'))),
    ),
    gauge(
      'weir_node_latency_seconds',
      'Round-trip time of the last probe',
      rows(({ latencyMs }) => latencyMs && latencyMs / 1000),
    ),
    gauge(
      'weir_node_path_mtu_bytes',
      'Largest packet that reaches another host',
      rows(({ pathMtu }) => pathMtu),
    ),
  ];
}
