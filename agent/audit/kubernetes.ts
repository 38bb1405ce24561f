/** Writes `weir kubernetes install` and `uninstall` to the audit log, without the credentials. */
import type { api } from '../../base/core/index.ts';
import type { AuditLog } from '../../observe/index.ts';
import type { Finish, Topic } from './topic.ts';

export function auditKubernetes(log: AuditLog): Topic {
  const install: Finish = (source, result) => {
    if (result === undefined) return;
    const { server, nodeName, files } = result as api.KubernetesInstallation;
    log.write(source, {
      event: 'kubernetes.install',
      server,
      nodeName,
      files: files.map(({ path }) => path),
    });
  };
  const uninstall: Finish = (source, result) => {
    const role = (result as api.KubernetesRemoval | undefined)?.role ?? 'none';
    if (role !== 'none') log.write(source, { event: 'kubernetes.uninstall' });
  };
  return (route) => ({ 'PUT /v1/kubernetes': install, 'DELETE /v1/kubernetes': uninstall })[route];
}
