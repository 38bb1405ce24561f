/** The certificate authority for rules inside TLS. Its bundle exists before the agent answers Docker. */
import { join } from 'node:path';
import { backgroundTasks } from '../../base/index.ts';
import type { Subsystem } from '../../base/index.ts';
import { Authority, BUNDLE_FOLDER } from '../../secrets/index.ts';
import type { Environment } from '../subsystem.ts';

const REFRESH_MS = 10_000;

/** Throws UserError CONFIG_INVALID for a bad --upstream-ca. */
export async function openAuthority(environment: Environment): Promise<Subsystem & { authority: Authority }> {
  const { config, log, supervisor } = environment;
  const { stateDir, runDir, upstreamCa } = config;
  const authority = await Authority.open({ stateDir, runDir, upstreamCa, log: log.child('ca') });
  const refresh = { name: 'refresh certificates', run: () => authority.refresh() };
  return {
    authority,
    status: { ca: () => authority.status() },
    ...backgroundTasks(supervisor, [{ ...refresh, afterMs: REFRESH_MS, everyMs: REFRESH_MS }]),
  };
}

/** Returns the folder that containers mount, as a path of the host. The managed plugin has the host's /run in /host. */
export function trustFolderOf({ runDir }: { runDir: string }): string {
  return join(runDir, BUNDLE_FOLDER).replace(/^\/host(?=\/run\/)/, '');
}
