/** `weir completion`. This file only defines the commands; ../completion/ does the work, and is loaded on demand. */
import type { Command } from 'commander';
import type { Context } from '../../base/command/index.ts';

const USES = [
  ['bash', 'source <(weir completion bash)'],
  ['zsh', 'source <(weir completion zsh)'],
  ['fish', 'weir completion fish | source'],
] as const;

export function addCompletion(program: Command, context: Context): void {
  const { io } = context;
  const group = program.command('completion').description('print a completion script for the shell');
  for (const [shell, use] of USES)
    group
      .command(shell)
      .description(`print the script for ${shell}; to use it: ${use}`)
      .action(async () => io.out((await import('../completion/scripts.ts')).SCRIPTS[shell]));
  group
    .command('words', { hidden: true })
    .description('print the completions of the command line in standard input, for the scripts')
    .action(async () => {
      const { complete } = await import('../completion/complete.ts');
      io.out(await complete(program, io.env, await io.readStdin()));
    });
}
