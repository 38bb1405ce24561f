/** Logs the commands of the mesh, and which clusters are connected. Tokens and secrets are never logged. */
import type { api } from '../../base/core/index.ts';
import type { MeshSettings } from '../../cluster/index.ts';
import type { AuditLog } from '../../observe/index.ts';
import type { Topic } from './topic.ts';

const EVENTS: Partial<Record<string, string>> = {
  'PUT /v1/mesh': 'mesh.init',
  'POST /v1/mesh/tokens': 'mesh.token',
  'POST /v1/mesh/peers': 'mesh.connect',
  'DELETE /v1/mesh/peers/:id': 'mesh.disconnect',
};

export function auditMesh(
  { meshSettings }: { meshSettings: MeshSettings | undefined },
  log: AuditLog,
): Topic {
  if (meshSettings !== undefined) auditPeers(meshSettings, log);
  return (route, request) => {
    const event = EVENTS[route.replace(/\/peers\/[^/]+$/, '/peers/:id')];
    if (event === undefined) return undefined;
    return (source, result) => {
      if (result === undefined) return;
      const { name: cluster, cidr } = result as api.MeshMember;
      log.write(source, {
        event,
        cluster,
        cidr,
        ...(request.query['rotate'] === 'true' && { rotate: true }),
      });
    };
  };
}

/** Also another host or the other cluster changes the peers. */
function auditPeers(settings: MeshSettings, log: AuditLog): void {
  let before = settings.peers;
  const logMissing = (event: string, peers: MeshSettings['peers'], others: MeshSettings['peers']): void => {
    for (const { name, cidr, secret } of peers.values())
      if (others.get(name)?.secret !== secret)
        log.write({ origin: 'cluster' }, { event, cluster: name, cidr });
  };
  settings.onChange.add(() => {
    logMissing('mesh.peer-removed', before, settings.peers);
    logMissing('mesh.peer-added', settings.peers, before);
    before = settings.peers;
  });
}
