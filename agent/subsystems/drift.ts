/** Runs the comparisons of all subsystems periodically. The API also runs them for each `weir status`. */
import { backgroundTasks } from '../../base/core/index.ts';
import { defineSubsystem } from '../subsystem.ts';
import { readySubsystem } from './ready.ts';

const COMPARE_MS = 30_000;

export const driftSubsystem = defineSubsystem({
  name: 'drift',
  needs: [readySubsystem], // comparisons expect the restored state
  open: ({ drift, supervisor }) => {
    const tasks = backgroundTasks(supervisor, [
      { name: 'look for drift', afterMs: COMPARE_MS, everyMs: COMPARE_MS, run: () => drift.compare() },
    ]);
    return {
      status: { drift: () => drift.status() },
      serve: tasks.serve,
      close: async () => {
        await drift.close();
        await tasks.close();
      },
    };
  },
});
