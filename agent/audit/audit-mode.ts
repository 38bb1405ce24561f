/** Logs changes of audit mode, of the host and of containers. */
import type { api } from '../../base/core/index.ts';
import type { AuditLog } from '../../observe/index.ts';
import type { Datapath } from '../../network/datapath/index.ts';
import type { Endpoints } from '../../network/endpoint/index.ts';
import type { Finish, Topic } from './topic.ts';

const EVENT = 'audit-mode.change';

interface Sources {
  datapath: Datapath;
  endpoints: Endpoints;
}

export function auditAuditMode({ datapath, endpoints }: Sources, log: AuditLog): Topic {
  const ofHost = (): Finish => {
    const before = datapath.audit;
    return (source, result) => {
      if (result !== undefined && datapath.audit !== before)
        log.write(source, { event: EVENT, policyAuditMode: datapath.audit ? 'enable' : 'disable' });
    };
  };
  const ofEndpoints = (): Finish => {
    const before = new Map(endpoints.list().map(({ key, audit }) => [key, audit]));
    return (source, result) => {
      const changed = endpoints.list().filter(({ key, audit }) => audit !== (before.get(key) ?? audit));
      if (result === undefined || changed.length === 0) return;
      const containers = [...new Set(changed.map(({ containerName }) => containerName))];
      log.write(source, { event: EVENT, ...(result as api.EndpointOptions), containers });
    };
  };
  return (route) => {
    if (route === 'PATCH /v1/config') return ofHost();
    return /^PATCH \/v1\/endpoints\/[^/]+\/config$/.test(route) ? ofEndpoints() : undefined;
  };
}
