/** The secrets of `weir secret`. */
import { join } from 'node:path';
import type { Task } from '../../base/core/index.ts';
import {
  commandFailed,
  type CommandRunner,
  Renewals,
  runCommand,
  Secrets,
} from '../../features/secrets/index.ts';
import { SECRETS_FOLDER } from '../config/config.ts';
import { defineSubsystem } from '../subsystem.ts';
import { storeSubsystem } from './store.ts';

/** Timers stand still while the host is suspended, and tokens expire by the clock. */
const CHECK_MS = 1_000;

const refuseInPlugin: CommandRunner = () =>
  Promise.reject(
    commandFailed(
      "the managed plugin cannot run the host's programs, so it has no --from-command",
      'pipe the command into weir secret set from a timer of the host, or install the package',
    ),
  );

export const secretsSubsystem = defineSubsystem({
  name: 'secrets',
  needs: [
    storeSubsystem, // locks the state folder
  ],
  open: async ({ config, log, supervisor }) => {
    const secrets = await Secrets.open(join(config.stateDir, SECRETS_FOLDER));
    for (const reason of secrets.problems)
      log.child('secrets').error('a secret is not available', { reason });
    const isPlugin = config.runDir.startsWith('/host/run/');
    const renewals = new Renewals(secrets, isPlugin ? refuseInPlugin : runCommand, log.child('secrets'));
    let task: Task | undefined;
    secrets.onChanged.add(() => task?.wake());
    const run = (): number | undefined => {
      void renewals.renewDue(); // a slow command must not delay the others
      return renewals.isNeeded ? CHECK_MS : undefined;
    };
    return {
      secrets,
      renewals,
      serve: () => void (task = supervisor.start({ name: 'renew secrets', run })),
      close: async () => {
        await task?.stop();
        await renewals.close();
      },
    };
  },
});
