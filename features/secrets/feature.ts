/**
 * Connects two things to the agent: the secrets of `weir secret`, which the proxy adds to containers' requests, and the
 * certificate authority (CA) of `weir ca`, with which the proxy intercepts TLS to read those requests.
 */
import { join } from 'node:path';
import { backgroundTasks, Listeners, type Task } from '../../base/core/index.ts';
import { defineSubsystem, type Feature, storeSubsystem } from '../../base/feature/index.ts';
import { clusterSubsystem } from '../../cluster/feature.ts';
import { dockerSubsystem } from '../../driver/feature.ts';
import {
  datapathSubsystem,
  endpointsSubsystem,
  extensionsSubsystem,
  networksSubsystem,
  policyLabelsSubsystem,
  policySubsystem,
} from '../../network/feature.ts';
import { Authority, AUTHORITY_FILE, BUNDLE_FOLDER } from './authority/authority.ts';
import { IMAGE_ROOTS_FOLDER } from './authority/image-roots.ts';
import { commandFailed, type CommandRunner, runCommand } from './command.ts';
import { BUILT_IN_RECIPES } from './recipe.ts';
import { Renewals } from './renewals.ts';
import { authorityRoutes, secretRoutes } from './routes.ts';
import { requireSecrets, withSecretLabel } from './secret-label.ts';
import { Secrets } from './secrets.ts';
import { authoritySettings } from './settings.ts';
import { secretMetrics, secretsStatus } from './status.ts';

/** The files of `weir secret`, in the state folder. */
const SECRETS_FOLDER = 'secrets';

const REFRESH_MS = 10_000;

/**
 * The certificate authority for rules inside TLS. Its bundle exists before the agent answers Docker. Throws UserError
 * CONFIG_INVALID for a bad --upstream-ca.
 */
export const authoritySubsystem = defineSubsystem({
  name: 'certificate authority',
  needs: [
    storeSubsystem, // The store locks the state folder.
    authoritySettings,
  ],
  precedes: [clusterSubsystem], // A wrong upstream-ca stops the agent before it starts etcd.
  open: async ({ config, log, supervisor }) => {
    const { stateDir, runDir, upstreamCa } = config;
    const authority = await Authority.open({ stateDir, runDir, upstreamCa, log: log.child('ca') });
    const refresh = { name: 'refresh certificates', run: () => authority.refresh() };
    return {
      authority,
      routes: authorityRoutes(authority),
      status: { ca: () => authority.status() },
      ...backgroundTasks(supervisor, [{ ...refresh, afterMs: REFRESH_MS, everyMs: REFRESH_MS }]),
    };
  },
});

/**
 * The interval at which renewals are checked. One long timer would stop while the host is suspended, but tokens expire
 * by wall time.
 */
const CHECK_MS = 1_000;

const refuseInPlugin: CommandRunner = () =>
  Promise.reject(
    commandFailed(
      "the managed plugin cannot run the host's programs, so it has no --from-command",
      'pipe the command into weir secret set from a timer of the host, or install the package',
    ),
  );

/** The secrets of `weir secret`. */
export const secretsSubsystem = defineSubsystem({
  name: 'secrets',
  needs: [extensionsSubsystem, policyLabelsSubsystem, datapathSubsystem],
  precedes: [endpointsSubsystem],
  open: async ({ config, log, supervisor, extensions, policyLabels, datapath }) => {
    const secrets = await Secrets.open(join(config.stateDir, SECRETS_FOLDER));
    for (const reason of secrets.problems)
      log.child('secrets').error('a secret is not available', { reason });
    // Docker's managed plugin sees the host's /run below /host.
    const isPlugin = config.runDir.startsWith('/host/run/');
    const recipeFolders = [join(config.presetDir, '../recipes'), BUILT_IN_RECIPES];
    const renewals = new Renewals(
      secrets,
      isPlugin ? refuseInPlugin : runCommand,
      log.child('secrets'),
      recipeFolders,
    );
    let task: Task | undefined;
    secrets.onChanged.add(() => task?.wake());
    // The rules of the label `weir.secrets` depend on the destinations of its secrets.
    secrets.onChanged.add(() => datapath.enforcement.redeclare());
    extensions.secretNames.set((name) => secrets.get({ name })?.names);
    // Check that label whenever a container joins a network.
    extensions.labelChecks.push((labels) => requireSecrets({ labels }, { secrets, policyLabels }));
    extensions.memberships.push((next) => withSecretLabel({ secrets, policyLabels }, next));
    /** Called after a change. A listener's promise resolves when its proxy has loaded the secrets. */
    const onSettle = new Listeners<[], Promise<void>>();
    const run = (): number | undefined => {
      void renewals.renewDue(); // This is not awaited, because a slow command must not delay the others.
      return renewals.isNeeded ? CHECK_MS : undefined;
    };
    return {
      secrets,
      renewals,
      onSettle,
      metrics: () => secretMetrics(secrets),
      comparisons: [secrets.compareFiles()],
      serve: () => void (task = supervisor.start({ name: 'renew secrets', run })),
      close: async () => {
        await task?.stop();
        await renewals.close();
      },
    };
  },
});

const secretRoutesSubsystem = defineSubsystem({
  name: 'routes of secrets',
  needs: [
    secretsSubsystem,
    networksSubsystem,
    policyLabelsSubsystem,
    datapathSubsystem,
    policySubsystem,
    endpointsSubsystem,
    dockerSubsystem,
  ],
  open: (inputs) => ({ routes: secretRoutes(inputs), status: { secrets: () => secretsStatus(inputs) } }),
});

export const secretsFeature: Feature = {
  subsystems: [authoritySubsystem, secretRoutesSubsystem],
  runFiles: [BUNDLE_FOLDER],
  stateFiles: [`${AUTHORITY_FILE}*`, SECRETS_FOLDER, IMAGE_ROOTS_FOLDER],
};
