/**
 * `weir bugtool`: writes one archive that a user can attach to a bug report, with the state of the agent, the host's
 * network and Docker. This file defines the command; ../bugtool/report.ts collects the files and hides their secrets.
 */
import type { Command } from 'commander';
import { type Context, DEFAULT_HOST, chooseSocket, usage } from '../../base/command/index.ts';

interface Options {
  timeout: string;
  stateDir?: string;
  host?: string;
}

function parseSeconds(text: string): number {
  const seconds = Number(/^(\d{1,3}(?:\.\d+)?)s?$/.exec(text)?.[1]);
  if (seconds > 0) return seconds;
  throw usage(`--timeout: "${text}" is not a time`, 'write seconds from 1 to 999, as in --timeout 30');
}

export function addBugtool(program: Command, { io }: Context): void {
  program
    .command('bugtool')
    .description('write an archive for a bug report, without secrets; works without the agent too')
    .argument('[file]', 'the new .tar.gz file (default: weir-bugtool-TIME.tar.gz in this folder)')
    .option('--timeout <seconds>', 'how long to wait for the agent and for each program', '20')
    .option('--state-dir <path>', "folder with the audit log (default: the agent's, else /var/lib/weir)")
    .action(async (file: string | undefined, _: unknown, command: Command) => {
      const { timeout, stateDir, host = io.env['WEIR_SOCK'] } = command.optsWithGlobals<Options>();
      const options = {
        socket: chooseSocket(host || DEFAULT_HOST),
        file,
        stateDir,
        timeoutSeconds: parseSeconds(timeout),
      };
      const { writeReport } = await import('../bugtool/report.ts');
      const { path, contents } = await writeReport(options, io);
      io.out(`Wrote ${path}\n${contents}`);
      io.out(
        'Secrets are hidden. Names, labels and addresses are not: look at the files before you share them.\n',
      );
    });
}
