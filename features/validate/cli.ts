/** `weir policy validate`. This file only defines the options; validate.ts does the work, and is loaded on demand. */
import type { Command } from 'commander';
import { type Context, groupNamed, withOutput } from '../../base/command/index.ts';
import { POLICY_SOURCES } from '../../network/cli.ts';
import type { ValidateOptions } from './validate.ts';

export function addValidate(program: Command, context: Context): void {
  withOutput(groupNamed(program, 'policy').command('validate'))
    .description('check policy files and the labels of Compose files; needs neither root nor an agent')
    .argument('<source...>', POLICY_SOURCES)
    .option(
      '--preset-dir <path>',
      "folder with your own presets (default: the agent's, else /etc/weir/presets)",
    )
    .action(async (paths: string[], options: ValidateOptions, command: Command) => {
      const { validate } = await import('./validate.ts');
      await validate(context, context.client(command), paths, options);
    });
}
