/**
 * Defines the options of `weir top`, which shows how much traffic each client has with each server. An "edge" is one
 * line of its table: a combination of client, server, port and verdict. The work is in top/top.ts, which is loaded only
 * when this command runs.
 */
import type { Command } from 'commander';
import { type Context, sinceSeconds, usage, withOutput } from '../../base/command/index.ts';
import { parseSort, SORTS, parseVerdicts } from './top/selection.ts';
import type { TopOptions } from './top/top.ts';

function parseLimit(text: string): number {
  if (/^\d{1,15}$/.test(text) && Number(text) > 0) return Number(text);
  throw usage(`--limit: "${text}" is not a number of edges`, 'write a whole number from 1');
}

export function addTop(program: Command, context: Context): void {
  withOutput(program.command('top'))
    .description('show the traffic between each client and server, on all hosts; live in a terminal')
    .argument('[names...]', 'only edges with each of these in the name of the client or the server')
    .option('--since <time>', 'print the totals of this time once, not rates: 90m, 1h30m or 7d', sinceSeconds)
    .option('--project <name>', 'only edges from or to this Compose project or Swarm stack')
    .option('--verdict <verdict>', 'only allowed, audited or denied edges; may be a list', parseVerdicts)
    .option('--sort <column>', `${SORTS.join(', ')} (default: bytes)`, parseSort)
    .option('--limit <count>', 'only the first edges', parseLimit)
    .action(async (names: string[], options: Omit<TopOptions, 'names'>, command: Command) => {
      const { top } = await import('./top/top.ts');
      await top(context.io, context.client(command), { ...options, names });
    });
}
