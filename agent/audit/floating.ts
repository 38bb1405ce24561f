/** Writes the changes of `weir floating` to the audit log. */
import type { api } from '../../base/core/index.ts';
import type { AuditLog } from '../../observe/index.ts';
import type { Topic } from './topic.ts';

export function auditFloating(log: AuditLog): Topic {
  return (route, request) => {
    const [, kind] = /^((?:PUT|DELETE) \/v1\/floating\/\w+)\/./.exec(route) ?? [];
    if (kind === undefined && route !== 'DELETE /v1/services') return undefined;
    return (source, result) => {
      if (result === undefined) return;
      if (kind === 'PUT /v1/floating/ranges') {
        const { range, change } = result as api.FloatingRangeChange;
        if (change !== 'none')
          log.write(source, { event: change === 'added' ? 'floating.add' : 'floating.update', range });
      } else if (kind === 'DELETE /v1/floating/ranges')
        log.write(source, { event: 'floating.delete', range: result });
      else if (kind !== undefined) log.write(source, { event: 'floating.release', ...result });
      else
        for (const address of (result as api.Deletion).released ?? [])
          log.write(source, { event: 'floating.release', address, service: request.query['name'] });
    };
  };
}
