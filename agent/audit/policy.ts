/** Logs each revision of the policy. The response to a request tells which revision is its own. */
import type { api } from '../../base/core/index.ts';
import { type AuditLog, policyDifference } from '../../observe/index.ts';
import type { Cluster } from '../../cluster/index.ts';
import type { PolicyRepository } from '../policy/repository.ts';
import type { Rollback } from '../policy/rollback.ts';
import type { Topic } from './topic.ts';

const EVENTS: Record<string, string> = {
  'PUT /v1/policy': 'policy.import',
  'DELETE /v1/policy': 'policy.delete',
  'PUT /v1/firewall/rule': 'policy.import',
  'DELETE /v1/firewall/rule': 'policy.delete',
  'POST /v1/policy/confirm': 'policy.confirm',
  'POST /v1/policy/rollback': 'policy.rollback',
};

interface Sources {
  policy: PolicyRepository;
  rollback: Rollback;
  cluster: Cluster | undefined;
}

/** Logs the changes from the policy that is loaded now. */
export function auditPolicy({ policy, rollback, cluster }: Sources, log: AuditLog): Topic {
  let { rules, revision } = policy;
  let running = 0;
  /** Revisions that may belong to a running request. */
  const unclaimed = new Map<number, object>();
  const writeUnclaimed = (): void => {
    if (running > 0) return;
    const origin = cluster === undefined ? 'agent' : 'cluster';
    for (const change of unclaimed.values()) log.write({ origin }, { event: 'policy.change', ...change });
    unclaimed.clear();
  };
  policy.onChange.add(() => {
    const difference = policyDifference(rules, policy.rules);
    const isSame = revision === policy.revision && Object.values(difference).flat().length === 0;
    ({ rules, revision } = policy);
    const { undone, waiting } = rollback;
    if (!isSame)
      unclaimed.set(revision, {
        revision,
        ...difference,
        ...(undone !== undefined && { event: 'policy.rollback', undone }),
        ...(waiting !== undefined && { rollbackTo: waiting.previous }),
      });
    writeUnclaimed();
  });
  return (route) => {
    const event = EVENTS[route];
    if (event === undefined) return undefined;
    running++;
    return (source, result) => {
      running--;
      const own = (result as api.Revision | undefined)?.revision;
      if (own !== undefined) {
        log.write(source, { event, revision: own, ...unclaimed.get(own) });
        unclaimed.delete(own);
      }
      writeUnclaimed();
    };
  };
}
