/**
 * The subsystems for the rules of `weir policy import`. The first one loads the stored rules when the agent starts, and
 * connects their repository (../policy/repository.ts) to the datapath. The second one undoes a change with `--rollback`
 * that is not confirmed in time.
 */
import type { Task } from '../../base/core/index.ts';
import { defineSubsystem, storeSubsystem } from '../../base/feature/index.ts';
import { type Rule, withDeniedNames } from '../../policy/index.ts';
import { extensionsSubsystem, wrappedBy } from '../extensions.ts';
import { excludedLabels } from '../policy/excluded-labels.ts';
import { PolicyRepository } from '../policy/repository.ts';
import { PolicyRevisions } from '../policy/revisions.ts';
import { Rollback } from '../policy/rollback.ts';
import { datapathSubsystem } from './datapath.ts';
import { policyLabelsSubsystem } from './declared-rules.ts';

/** The policy of this host: stores it and applies it to the datapath. */
export const policySubsystem = defineSubsystem({
  name: 'policy',
  needs: [storeSubsystem, extensionsSubsystem, policyLabelsSubsystem, datapathSubsystem],
  open: ({ config, log, store, extensions, datapath, policyLabels }) => {
    const revisions = new PolicyRevisions();
    const policy = new PolicyRepository({
      records: store,
      log: log.child('policy'),
      target: {
        accept: (rules) => {
          extensions.requestProxy.value?.require(rules);
          extensions.ruleCheck.value?.(rules);
        },
        check: (rules) => datapath.enforcement.check(withDeniedNames(rules)),
        apply: (rules, revision) => {
          wrappedBy(
            (all: readonly Rule[]): void => datapath.enforcement.apply(withDeniedNames(all)),
            extensions.ruleWriter,
          )(rules);
          revisions.add(datapath.policyMap.generation, revision, datapath.enforcement.rules);
          void policyLabels.follow(rules);
        },
      },
    });

    datapath.enforcement.onDeclared.add(() =>
      revisions.add(datapath.policyMap.generation, policy.revision, datapath.enforcement.rules),
    );
    const restore = async (): Promise<void> => {
      policyLabels.isRestoring = true;
      await wrappedBy((stored: PolicyRepository) => stored.load(), extensions.ruleLoader)(policy);
      if (policy.problem !== undefined) log.warn(policy.problem);
      const excluded = excludedLabels(policy.rules, config.labels);
      if (excluded !== undefined) log.warn(excluded);
    };
    const serve = (): void => {
      policyLabels.isRestoring = false;
    };
    return { policy, revisions, restore, serve };
  },
});

/** The longest delay before a failed rollback is tried again. */
const MAX_RETRY_MS = 1_000;

/** Rolls back changes of the policy that are not confirmed in time. */
export const rollbackSubsystem = defineSubsystem({
  name: 'rollback',
  needs: [policySubsystem],
  open: ({ policy, supervisor, log }) => {
    const rollback = new Rollback({ policy, log: log.child('policy') });
    let task: Task | undefined;
    policy.pending.onDeadline.add(() => task?.wake());
    return {
      rollback,
      serve: () => {
        task = supervisor.start({
          name: 'roll back an unconfirmed change of the policy',
          run: () => rollback.expire(),
          maxRetryMs: MAX_RETRY_MS,
          isVital: true,
        });
      },
      close: () => task?.stop(),
    };
  },
});
