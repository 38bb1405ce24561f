/**
 * Entry point of `weir cleanup`, which removes from a host everything that weir has created there. This file reads the
 * options, prints each change and sets the exit code; cleanup.ts does the removal.
 */
import { describeError, helpMark, UserError } from '../base/core/index.ts';
import { cleanUp } from './cleanup.ts';
import { type HelpHeading, loadConfig } from './config/config.ts';

const FIREWALL_ONLY = '--firewall-only';
const CHECK = '--check';
const EFFECT = `Removes everything that weir created on this host, and prints each change. Stop the agent first.
It disconnects all containers from weir's networks, and removes these from Docker.
It refuses while Compose projects use them, unless WEIR_FORCE_REMOVAL=1 is set.

With ${CHECK}, it only looks for such projects, and changes nothing. The agent may run.
With ${FIREWALL_ONLY}, it only lifts the host firewall, the block lists and the rules on Docker's bridges until the agent starts.`;

const HEADING: HelpHeading = { name: 'weir cleanup', description: EFFECT };

/** Runs the command. Resolves to the errors of the steps that have failed. */
async function run(argv: string[]): Promise<unknown[]> {
  let hasPrinted = false;
  const print = (line: string): void => {
    process.stdout.write(`${line}\n`);
    hasPrinted = true;
  };
  const options = argv.filter((word) => word !== FIREWALL_ONLY && word !== CHECK);
  const loaded = loadConfig(options, undefined, HEADING);
  if ('help' in loaded) {
    print(loaded.help);
    return [];
  }
  const firewallOnly = argv.includes(FIREWALL_ONLY);
  const [checkOnly, isForced] = [argv.includes(CHECK), process.env['WEIR_FORCE_REMOVAL'] === '1'];
  const errors = await cleanUp(loaded.config, { firewallOnly, checkOnly, isForced, print });
  if (!checkOnly && !hasPrinted && errors.length === 0)
    print(firewallOnly ? 'no host firewall and no block list is in force' : 'nothing to remove');
  return errors;
}

process.stdout.on('error', () => {}); // the removal continues if its reader has ended
for (const error of await run(process.argv.slice(3)).catch((failure: unknown) => [failure])) {
  process.stderr.write(`weir cleanup: ${describeError(error)}${helpMark(error)}\n`);
  process.exitCode = error instanceof UserError ? 2 : 1;
}
