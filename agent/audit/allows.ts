/** Writes the changes of `weir allow` to the audit log. */
import type { api } from '../../base/core/index.ts';
import type { AuditLog, AuditSource } from '../../observe/index.ts';
import type { Allows } from '../allow/allows.ts';
import type { Topic } from './topic.ts';

export function auditAllows(allows: Pick<Allows, 'onEnded'>, log: AuditLog): Topic {
  const write = (source: AuditSource, change: string, changed: api.ContainerAllows): void => {
    const { container, containerId } = changed;
    const [rules, expiresAt] = [changed.allows.map(({ rule }) => rule), changed.allows[0]?.expiresAt];
    const details = { container, containerId, rules, ...(change === 'add' && { expiresAt }) };
    if (rules.length > 0) log.write(source, { event: `allow.${change}`, ...details });
  };
  allows.onEnded.add((cause, ended) => write({ origin: 'agent' }, cause, ended));
  return (route) => {
    const [, method] = /^(POST|DELETE) \/v1\/allows\//.exec(route) ?? [];
    if (method === undefined) return undefined;
    return (source, result) => {
      if (result !== undefined)
        write(source, method === 'POST' ? 'add' : 'remove', result as api.ContainerAllows);
    };
  };
}
