/** `weir help` and `weir schema`. This file only defines the commands; the manual is loaded on demand. */
import { readFileSync } from 'node:fs';
import { Argument, type Command } from 'commander';
import type { Context } from '../../base/command/index.ts';
// past the index: loading it would delay each command
import { installedPath } from '../../base/core/installation.ts';

const SCHEMAS = ['policy', 'settings'] as const;

export function addHelp(program: Command, context: Context): void {
  program
    .command('help')
    .description('show the help of a command, a page of the manual, or what an error code means')
    .argument(
      '[topic...]',
      'a command, a page such as firewalls or firewalls#ufw, an error code or a drop reason; "topics" lists the pages',
    )
    .allowUnknownOption()
    .action(async (words: string[]) => {
      if (words.length === 0) return program.outputHelp();
      const { showHelp } = await import('./help.ts');
      showHelp(program, context.io, words);
    });
}

/** Returns the text of a JSON schema. scripts/generate writes these files. */
export function readSchema(name: (typeof SCHEMAS)[number]): string {
  return readFileSync(installedPath(`docs/schemas/${name}.json`), 'utf8');
}

export function addSchema(program: Command, context: Context): void {
  program
    .command('schema')
    .description('print the JSON schema of policy files or of weir.yaml, for an editor')
    .addArgument(new Argument('<kind>', 'the kind of file').choices(SCHEMAS))
    .action((name: (typeof SCHEMAS)[number]) => context.io.out(readSchema(name)));
}

/** Returns the words that `weir help` accepts besides commands, as far as they can continue `start`. */
export async function helpWords(start: string): Promise<string[]> {
  const { topicWords } = await import('./help.ts');
  return topicWords(start);
}
