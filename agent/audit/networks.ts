/** Writes the changes of `weir network` to the audit log. */
import type { api } from '../../base/core/index.ts';
import type { AuditLog } from '../../observe/index.ts';
import { jsonOf } from '../api/request.ts';
import type { Topic } from './topic.ts';

export function auditNetworks(log: AuditLog): Topic {
  return (route, request) => {
    const isCreation = route === 'POST /v1/networks';
    if (!isCreation && !route.startsWith('DELETE /v1/networks/')) return undefined;
    return (source, result) => {
      if (result === undefined) return;
      const { name: network, subnets, internal } = result as api.Network;
      if (!isCreation) return log.write(source, { event: 'network.delete', network, subnets });
      const { options } = jsonOf(request).value as api.NetworkSpec;
      log.write(source, { event: 'network.create', network, subnets, internal, options });
    };
  };
}
