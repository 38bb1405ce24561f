/** `weir cut` denies all traffic of containers, and `weir cut --undo` takes that back. */
import type { Command } from 'commander';
import {
  CommandError,
  type Context,
  type OutputOptions,
  printable,
  show,
  withOutput,
} from '../../base/command/index.ts';
import type { api } from '../../base/core/index.ts';

export function addCut(program: Command, context: Context): void {
  withOutput(program.command('cut'))
    .description('cut containers off from all networks, and end their connections')
    .argument('<container...>', 'name or ID')
    .option('--undo', 'let them connect again')
    .action(async (containers: string[], options: OutputOptions & { undo?: boolean }, command: Command) => {
      const { undo = false } = options;
      const result = await context.client(command).call('changeCuts', { body: { containers, undo } });
      await show(context.io, options, result, () => resultText(result, undo));
      if (result.problems.length > 0)
        throw new CommandError(printable(`the change is stored, but ${result.problems.join('; ')}`));
    });
}

function resultText({ names, notes }: api.CutResult, isUndo: boolean): string {
  const done = isUndo
    ? `Removed the cut of ${names.join(', ')}.`
    : `Cut off ${names.join(', ')}. To undo: weir cut --undo ${names.join(' ')}`;
  const lines = [...(names.length > 0 ? [done] : []), ...notes.map((note) => `Note: ${note}`)];
  return lines.map((line) => `${printable(line)}\n`).join('');
}
