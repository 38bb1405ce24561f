/**
 * Writes each change of the policy to the audit log, so that an administrator can see who has changed which rules. Each
 * change creates a numbered version of the rules, a revision.
 *
 * The difficulty is to name the author: the policy reports a new revision before the API request that made it has its
 * result. So while requests run, new revisions are held back. If a request returns the number of such a revision, the
 * log names that request's caller. Any other revision, such as an automatic rollback or an import on another host, gets
 * the origin `agent` on a single host, and `cluster` in a cluster.
 */
import type { Call } from '../../base/core/index.ts';
import type { AuditLog } from '../../base/feature/index.ts';
import type { Cluster } from '../../cluster/index.ts';
import { policyDifference } from '../policy/difference.ts';
import type { PolicyHistory } from '../policy/history/history.ts';
import type { PolicyRepository } from '../policy/repository.ts';
import type { Rollback } from '../policy/rollback.ts';

interface Sources {
  policy: PolicyRepository;
  rollback: Rollback;
  cluster: Cluster | undefined;
  auditLog: AuditLog;
  policyHistory: Pick<PolicyHistory, 'attribute'>;
}

/** Runs a request's change of the policy, and logs its revision as `event`, attributed to the caller. The history gets both too. */
export type AuditedChange = <Result extends { revision: number }>(
  call: Pick<Call, 'audit' | 'user'>,
  event: string,
  change: () => Promise<Result>,
) => Promise<Result>;

/** Starts to log changes, relative to the policy that is loaded now. */
export function auditPolicy({
  policy,
  rollback,
  cluster,
  auditLog: log,
  policyHistory,
}: Sources): AuditedChange {
  let { rules, revision } = policy;
  let runningRequests = 0;
  /** Revisions that are not logged yet, because they may belong to a request that is still running. */
  const unlogged = new Map<number, object>();
  const writeUnlogged = (): void => {
    if (runningRequests > 0) return;
    const origin = cluster === undefined ? 'agent' : 'cluster';
    for (const change of unlogged.values()) log.write({ origin }, { event: 'policy.change', ...change });
    unlogged.clear();
  };
  policy.onChange.add(() => {
    const difference = policyDifference(rules, policy.rules);
    const isSame = revision === policy.revision && Object.values(difference).flat().length === 0;
    ({ rules, revision } = policy);
    const { undone, waiting } = rollback;
    if (!isSame)
      unlogged.set(revision, {
        revision,
        ...difference,
        ...(undone !== undefined && { event: 'policy.rollback', undone }),
        ...(waiting !== undefined && { rollbackTo: waiting.previous }),
      });
    writeUnlogged();
  });
  return async (call, event, change) => {
    runningRequests++;
    try {
      const result = await change();
      const details = 'restored' in result && { restored: Number(result.restored) };
      if (unlogged.has(result.revision))
        policyHistory.attribute(result.revision, {
          event,
          ...(call.user && { user: call.user }),
          ...details,
        });
      call.audit({ event, revision: result.revision, ...details, ...unlogged.get(result.revision) });
      unlogged.delete(result.revision);
      return result;
    } finally {
      runningRequests--;
      writeUnlogged();
    }
  };
}
