/**
 * `weir adopt`: moves Compose projects from Docker's bridge to weir, and back with `--undo`. It writes `driver: weir`
 * into the project's Compose files, replaces its networks, and restarts its containers. This file only defines the
 * options; cli/adopt.ts does the work.
 *
 * A host's firewall may have rules that name a project's bridge, such as `br-1a2b3c4d5e6f`. They stop matching when the
 * bridge is gone, so the command needs `--force` if it would lift their restrictions. Afterwards, each published TCP
 * port that accepted connections before must do so again within `--timeout`, or the project is rolled back.
 */
import { type Command, Option } from 'commander';
import { collect, type Context, parseDuration, usage, withOutput } from '../../base/command/index.ts';
import type { AdoptOptions } from './cli/adopt.ts';

function timeoutSeconds(text: string): number {
  const seconds = parseDuration(text);
  if (seconds === undefined) throw usage(`--timeout: "${text}" is not a length of time`, 'write 30s or 5m');
  return seconds;
}

export function addAdopt(program: Command, context: Context): void {
  withOutput(program.command('adopt'))
    .description("move this folder's Compose project from Docker's bridge to weir; its containers restart")
    .addOption(
      new Option('--all', 'every Compose project of this host').conflicts(['project', 'composeFile']),
    )
    .option('-p, --project <name>', 'the project with this name')
    .option(
      '-f, --compose-file <file>',
      'a file that you pass to Compose with -f; repeat it for each',
      collect,
    )
    .option('--undo', 'move adopted projects back to the bridge, and restore their files')
    .option('--edited', 'you have put `driver: weir` into the files yourself, or with --undo removed it')
    .addOption(new Option('-y, --yes', 'do not ask').conflicts('dryRun'))
    .option('--dry-run', 'only show the plan')
    .option('--force', 'move although the plan says WOULD OPEN or WOULD BREAK, or an address changes')
    .addOption(
      new Option('--timeout <time>', 'how long a port may take to answer again, and a hook to end')
        .argParser(timeoutSeconds)
        .default(120, '2m'),
    )
    .action(async (options: AdoptOptions, command: Command) => {
      const { adopt } = await import('./cli/adopt.ts');
      await adopt(context, context.client(command), options);
    });
}
