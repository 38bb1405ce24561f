/** Compares this host with etcd: the revision of the policy, and the alarms of its members. */
import { setTimeout as sleep } from 'node:timers/promises';
import type { Comparison } from '../../../base/core/index.ts';
import type { EtcdMembership, Store } from '../../../base/kvstore/index.ts';
import { POLICY_KEY, type PolicyRepository } from '../../../network/index.ts';

/** The line `kvstore` of the status warns if etcd takes longer, so a comparison does not. */
const ANSWER_MS = 1_000;
const FULL = 'the database of etcd is full, so the policy and other shared state cannot change';

/** Who runs etcd: this host among others, only other hosts of the cluster, or the user. */
export type EtcdOperator = 'this host' | 'other hosts' | 'user';

function inTime<T>(answer: Promise<T>): Promise<T | undefined> {
  return Promise.race([answer.catch(() => undefined), sleep(ANSWER_MS, undefined, { ref: false })]);
}

/** Finds a change of the policy that the watch has not delivered, and applies it. */
export function comparePolicy(policy: PolicyRepository, store: Pick<Store, 'revisionOf'>): Comparison {
  return {
    name: 'the policy with that of the cluster',
    differences: async () => {
      const stored = await inTime(store.revisionOf(POLICY_KEY));
      if (stored === undefined || (await policy.hasFollowed(stored))) return [];
      return [
        `this host enforces revision ${policy.revision} of the policy, not the one in etcd (its revision ${stored}): remove the cause in the line \`policy\``,
      ];
    },
    repair: () => policy.catchUp(),
  };
}

/** Finds alarms, with which etcd refuses writes. A host that runs a member frees a full database. */
export function compareAlarms(
  open: () => Promise<Pick<EtcdMembership, 'alarms' | 'reclaim'>>,
  operator: () => EtcdOperator,
): Comparison {
  /** The revision at which the database was found full. */
  let full: number | undefined;
  return {
    name: 'the alarms of etcd',
    differences: async () => {
      const alarms = await inTime((await open()).alarms());
      if (alarms === undefined) return [];
      const revision = full ?? alarms.revision;
      full = alarms.names.includes('NOSPACE') ? revision : undefined;
      return alarms.names.map((name) =>
        name === 'NOSPACE' ? `${FULL}: ${spaceRemedy(operator(), revision)}` : otherAlarm(name, operator()),
      );
    },
    repair: async () => {
      if (full !== undefined && operator() === 'this host') await (await open()).reclaim();
    },
  };
}

function spaceRemedy(operator: EtcdOperator, revision: number): string {
  if (operator === 'user')
    return `run \`etcdctl compact --physical ${revision}; etcdctl defrag --cluster --command-timeout 2m && etcdctl alarm disarm\`, and start etcd with --auto-compaction-retention 1h`;
  return operator === 'this host'
    ? 'weir deletes its history; free the disks of the hosts with etcd if that fails'
    : 'run `weir status` on a host with etcd, which deletes its history';
}

function otherAlarm(name: string, operator: EtcdOperator): string {
  const remedy =
    operator === 'user'
      ? 'restore its damaged member with the tools of etcd'
      : 'run `weir cluster backup FILE` here, `weir cluster leave --force` on all hosts, and `weir cluster restore FILE` here';
  return `etcd has the alarm ${name}, and refuses changes: ${remedy}`;
}
