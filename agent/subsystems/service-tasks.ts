/** Checks the backends of services, publishes their ports again, and removes unused services. */
import { backgroundTasks } from '../../base/core/index.ts';
import { checkBackends } from '../../network/service/index.ts';
import { defineSubsystem } from '../subsystem.ts';
import { enforcementSubsystem } from './enforcement.ts';
import { servicesSubsystem } from './services.ts';

/** Time between attempts to publish a port of the host that another process has. */
const PUBLISH_MS = 5_000;
const COLLECT_MS = 600_000;

export const serviceTasksSubsystem = defineSubsystem({
  name: 'tasks of services',
  needs: [servicesSubsystem, enforcementSubsystem],
  open: ({ supervisor, services }) =>
    backgroundTasks(supervisor, [
      checkBackends(services),
      { name: 'publish ports of services', everyMs: PUBLISH_MS, run: () => services.publishAgain() },
      { name: 'remove unused services', everyMs: COLLECT_MS, run: () => services.removeUnused() },
    ]),
});
