/** Logs rotations of the certificate authority. */
import type { api } from '../../base/core/index.ts';
import type { AuditLog } from '../../observe/index.ts';
import type { Finish, Topic } from './topic.ts';

export function auditAuthority(_: unknown, log: AuditLog): Topic {
  const finish: Finish = (source, result) => {
    if (result !== undefined)
      log.write(source, { event: 'ca.rotate', fingerprint: (result as api.Authority).fingerprint });
  };
  return (route) => (route === 'POST /v1/ca' ? finish : undefined);
}
