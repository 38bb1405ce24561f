/** Writes the files that `weir cni install` has changed to the audit log. */
import type { api } from '../../base/core/index.ts';
import type { AuditLog } from '../../observe/index.ts';
import type { Finish, Topic } from './topic.ts';

export function auditCni(log: AuditLog): Topic {
  const finish: Finish = (source, result) => {
    const all = (result as api.CniInstallation | undefined)?.files ?? [];
    const files = all.flatMap(({ path, change, from }) =>
      change === 'written' || from !== undefined ? path : [],
    );
    if (files.length > 0) log.write(source, { event: 'cni.install', files });
  };
  return (route) => (route === 'PUT /v1/cni' ? finish : undefined);
}
