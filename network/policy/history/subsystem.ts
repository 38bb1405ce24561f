/** Runs the history of the policy in the agent. */
import { join } from 'node:path';
import type { Task } from '../../../base/core/index.ts';
import { defineSubsystem, storeSubsystem } from '../../../base/feature/index.ts';
import { clusterSubsystem } from '../../../cluster/feature.ts';
import { datapathSubsystem } from '../../subsystems/datapath.ts';
import { policySubsystem, rollbackSubsystem } from '../../subsystems/policy.ts';
import { PolicyHistory } from './history.ts';
import { restoreLostRevisions } from './lost-revisions.ts';

/** Name of the folder in the state folder. */
export const POLICY_HISTORY_FOLDER = 'policy-history';
/** The time between attempts, and the time that another host gets to publish its revision itself. */
const WAIT_MS = 2_000;

/** Ends a start with an outdated store while the kernel is unchanged. */
export const lostRevisionsSubsystem = defineSubsystem({
  name: 'lost revisions of the policy',
  needs: [storeSubsystem, clusterSubsystem],
  precedes: [datapathSubsystem],
  open: async ({ config, log, store, storeAge, cluster }) => {
    const [folder, isClustered] = [join(config.stateDir, POLICY_HISTORY_FOLDER), cluster !== undefined];
    await restoreLostRevisions({ folder, store, storeAge, isClustered, log: log.child('policy') });
    return {};
  },
});

export const policyHistorySubsystem = defineSubsystem({
  name: 'history of the policy',
  needs: [storeSubsystem, clusterSubsystem, policySubsystem, rollbackSubsystem],
  open: ({ config, supervisor, cluster, policy, rollback }) => {
    const folder = join(config.stateDir, POLICY_HISTORY_FOLDER);
    const history = new PolicyHistory({ folder, host: config.nodeName, policy, rollback, cluster });
    let saving: Task | undefined;
    let sharing: Task | undefined;
    let mayWait = false;
    const share = async (): Promise<number | undefined> => {
      const waits = mayWait;
      mayWait = false;
      if (waits || !(await history.share())) return WAIT_MS;
      saving?.wake();
      return undefined;
    };
    history.onChange.add((isOwn) => {
      mayWait = !isOwn;
      saving?.wake();
      sharing?.wake();
    });
    return {
      policyHistory: history,
      restore: () => history.load(),
      serve: () => {
        mayWait = false;
        saving = supervisor.start({
          name: 'save the history of the policy',
          run: () => history.save(),
          maxRetryMs: WAIT_MS,
        });
        if (cluster !== undefined)
          sharing = supervisor.start({ name: 'share the history of the policy', run: share });
      },
      close: async () => {
        await Promise.all([saving?.stop(), sharing?.stop()]);
        // A full disk must not keep the agent from stopping.
        if (saving !== undefined) await history.save().catch(() => undefined);
      },
    };
  },
});
