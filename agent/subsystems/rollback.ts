/** Rolls back changes of the policy that are not confirmed in time. */
import type { Task } from '../../base/core/index.ts';
import { Rollback } from '../policy/rollback.ts';
import { defineSubsystem } from '../subsystem.ts';
import { policySubsystem } from './policy.ts';

const MAX_RETRY_MS = 1_000;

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
