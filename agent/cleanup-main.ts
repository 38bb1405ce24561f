/** Entry point of `weir cleanup`. It needs no running agent and therefore does not use the API. */
import { describeError, UserError } from '../base/core/index.ts';
import { cleanUp } from './cleanup.ts';
import { loadConfig } from './config/config.ts';

/** Returns the help of `weir agent`, which has the same options, for this command. */
function cleanupHelp(agent: string): string {
  const effect = 'Removes everything that weir created on this host. Stop the agent first.';
  return agent.replace('weir agent', 'weir cleanup').replace(/^Runs the daemon.*/m, effect);
}

try {
  const loaded = loadConfig(process.argv.slice(3));
  const lines = 'help' in loaded ? [cleanupHelp(loaded.help)] : await cleanUp(loaded.config);
  process.stdout.write(`${lines.join('\n')}\n`);
} catch (error) {
  process.stderr.write(`weir cleanup: ${describeError(error)}\n`);
  process.exitCode = error instanceof UserError ? 2 : 1;
}
