/** Runs a test file in its own namespaces, so that device names do not conflict and nothing is left behind. */
import { spawnSync } from 'node:child_process';

const MARK = 'WEIR_TEST_NAMESPACE';

/** Starts the test file again in new namespaces and exits with its exit code. Call this before declaring tests. */
export function enterOwnNamespace(kind: '--net' | '--mount' | '--net --mount' = '--net'): void {
  if (process.env[MARK] !== undefined) return;
  const command = [process.execPath, ...process.execArgv, ...process.argv.slice(1)];
  const env = { ...process.env, [MARK]: '1' };
  const { status } = spawnSync('unshare', [...kind.split(' '), ...command], { stdio: 'inherit', env });
  process.exit(status ?? 1);
}
