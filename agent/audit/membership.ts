/** Logs which hosts join and leave the cluster, and the commands for that. Tokens and backups are never logged. */
import type { Request } from 'express';
import type { api } from '../../base/core/index.ts';
import { watchEviction, watchHosts, type Cluster, type ManagedCluster } from '../../cluster/index.ts';
import type { Watch } from '../../base/kvstore/index.ts';
import type { AuditChange, AuditLog } from '../../observe/index.ts';
import type { Topic } from './topic.ts';

interface Sources {
  cluster: Cluster | undefined;
  managed: ManagedCluster;
}

type Describe = (request: Request, result: api.JoinedCluster) => AuditChange;

export function auditClusterCommands({ managed }: Pick<Sources, 'managed'>, log: AuditLog): Topic {
  const commands: Record<string, Describe> = {
    'POST /v1/cluster': () => ({ event: 'cluster.init', cluster: managed.membership?.cluster }),
    'POST /v1/cluster/backup': () => ({ event: 'cluster.restore', cluster: managed.membership?.cluster }),
    'POST /v1/cluster/recovery': () => ({ event: 'cluster.recover', cluster: managed.membership?.cluster }),
    'POST /v1/cluster/members': (_, { name, replacedRules }) => ({
      event: 'cluster.join',
      cluster: name,
      replacedRules,
    }),
    'DELETE /v1/cluster': ({ query }, { name }) => ({
      event: 'cluster.leave',
      cluster: name,
      force: query['force'] === 'true',
    }),
    'DELETE /v1/cluster/members/:id': (_, { name }) => ({ event: 'cluster.evict', host: name }),
    'POST /v1/cluster/encryption': () => ({ event: 'cluster.encryption', change: 'on' }),
    'DELETE /v1/cluster/encryption': () => ({ event: 'cluster.encryption', change: 'off' }),
    'POST /v1/cluster/encryption/keys': () => ({ event: 'cluster.encryption', change: 'rotate' }),
    'POST /v1/cluster/tokens': ({ query }) => ({
      event: 'cluster.token',
      rotate: query['rotate'] === 'true',
    }),
  };
  return (route, request) => {
    const describe = commands[route.replace(/\/members\/[^/]+$/, '/members/:id')];
    if (describe === undefined) return undefined;
    return (source, result) => {
      if (result !== undefined) log.write(source, describe(request, result as api.JoinedCluster));
    };
  };
}

/** A host that is only switched off stays a member. */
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
