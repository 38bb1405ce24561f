/**
 * Reads and changes options of endpoints. A container has one endpoint per network; all of them are changed together.
 */
import type { api } from '../../base/core/index.ts';
import type { Endpoints } from '../endpoint/index.ts';

type Audited = Pick<Endpoints, 'list' | 'setAudit'>;

/** Returns the options of the endpoints with these keys; "mixed" if they differ. */
export function endpointOptions(endpoints: Pick<Audited, 'list'>, keys: readonly string[]): api.EndpointOptions {
  const modes = new Set(auditModes(endpoints, keys).values());
  if (modes.size > 1) return { policyAuditMode: 'mixed' };
  return { policyAuditMode: modes.has(true) ? 'enable' : 'disable' };
}

/** Sets audit mode on all endpoints; if one fails, restores the others and rejects with the reason. */
export async function setAudit(endpoints: Audited, keys: readonly string[], audit: boolean): Promise<void> {
  const before = auditModes(endpoints, keys);
  const changed: string[] = [];
  try {
    for (const key of keys) {
      await endpoints.setAudit(key, audit);
      changed.push(key);
    }
  } catch (error) {
    for (const key of changed) await endpoints.setAudit(key, before.get(key) === true);
    throw error;
  }
}

function auditModes(endpoints: Pick<Audited, 'list'>, keys: readonly string[]): Map<string, boolean> {
  const views = endpoints.list().filter((view) => keys.includes(view.key));
  return new Map(views.map((view) => [view.key, view.audit]));
}
