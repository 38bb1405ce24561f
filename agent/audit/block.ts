/** Writes the changes of `weir block` to the audit log. CrowdSec keeps its own record of decisions. */
import type { api } from '../../base/core/index.ts';
import type { AuditLog } from '../../observe/index.ts';
import { jsonOf } from '../api/request.ts';
import type { Topic } from './topic.ts';

export function auditBlock(log: AuditLog): Topic {
  return (route, request) => {
    const [, method] = /^(PUT|PATCH|DELETE) \/v1\/block\/lists\//.exec(route) ?? [];
    if (method === undefined) return undefined;
    return (source, result) => {
      if (result === undefined) return;
      const { list, added, removed } = result as api.BlockChange;
      const edit = method === 'PATCH' ? (jsonOf(request).value as api.BlockEdit) : {};
      const change = method === 'PUT' ? 'import' : edit.add ? 'add' : 'delete';
      const { name: file, seconds, force } = request.query;
      log.write(source, {
        event: `block.${change}`,
        list,
        entries: edit.add ?? edit.delete,
        file,
        added,
        removed,
        ...(seconds !== undefined && { seconds: Number(seconds) }),
        ...(force !== undefined && { force: true }),
      });
    };
  };
}
