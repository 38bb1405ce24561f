/** Gives `weir allow`, `weir protect` and `weir review` the timer that ends `--for` without a running agent (timer.ts). */
import { join } from 'node:path';
import { defineSubsystem, type Feature, storeSubsystem } from '../../base/feature/index.ts';
import { isContained } from '../../base/kernel/index.ts';
import { ONCE } from './index.ts';
import { DeadlineTimer } from './timer.ts';
import { TIMER_FILE } from './turn.ts';

export const deadlinesSubsystem = defineSubsystem({
  name: 'deadlines',
  needs: [storeSubsystem], // Its lock keeps a second agent from the file.
  open: ({ config }) => {
    const words = [...process.execArgv, ...process.argv.slice(1)].filter((word) => word !== ONCE);
    const command = [process.execPath, ...words, ONCE];
    const deadlines = new DeadlineTimer(join(config.stateDir, TIMER_FILE), command, !isContained());
    return { deadlines, close: () => deadlines.close() };
  },
});

export const deadlinesFeature: Feature = { subsystems: [deadlinesSubsystem], stateFiles: [`${TIMER_FILE}*`] };
