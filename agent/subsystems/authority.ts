/** The certificate authority for rules inside TLS. Its bundle exists before the agent answers Docker. */
import { backgroundTasks } from '../../base/core/index.ts';
import { Authority } from '../../features/secrets/index.ts';
import { defineSubsystem } from '../subsystem.ts';
import { storeSubsystem } from './store.ts';

const REFRESH_MS = 10_000;

/** Throws UserError CONFIG_INVALID for a bad --upstream-ca. */
export const authoritySubsystem = defineSubsystem({
  name: 'certificate authority',
  needs: [
    storeSubsystem, // locks the state folder
  ],
  open: async ({ config, log, supervisor }) => {
    const { stateDir, runDir, upstreamCa } = config;
    const authority = await Authority.open({ stateDir, runDir, upstreamCa, log: log.child('ca') });
    const refresh = { name: 'refresh certificates', run: () => authority.refresh() };
    return {
      authority,
      status: { ca: () => authority.status() },
      ...backgroundTasks(supervisor, [{ ...refresh, afterMs: REFRESH_MS, everyMs: REFRESH_MS }]),
    };
  },
});
