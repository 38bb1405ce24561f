/**
 * Defines `weir kvstore list`, `get` and `watch`, with which an operator inspects weir's stored state. The commands
 * only read. In a cluster, they show the shared store (etcd), or with `--local` this host's own store. The agent's side
 * is `storeRoutes` in feature.ts.
 */
import type { Command } from 'commander';
import {
  type ApiRequest,
  CommandError,
  type Context,
  type OutputOptions,
  show,
  table,
  withOutput,
} from '../base/command/index.ts';
import type { api } from '../base/core/index.ts';

interface Options extends OutputOptions {
  local?: true;
}

function entryLine({ key, value }: Pick<api.StoreEntry, 'key' | 'value'>): string[] {
  return [key, JSON.stringify(value)];
}

function changeText({ type, ...entry }: api.StoreChange): string {
  return `${type === 'put' ? entryLine(entry).join(' = ') : `${entry.key} deleted`}\n`;
}

export function addKvstore(program: Command, context: Context): void {
  const group = program.command('kvstore').description('show the entries of the store');
  const add = (name: string, description: string): Command =>
    withOutput(group.command(name))
      .description(description)
      .option('--local', 'the store of this host, not that of the cluster');
  const queryOf = (prefix: string, { local }: Options): NonNullable<ApiRequest<'listKeys'>['query']> => ({
    prefix,
    local,
  });
  add('list', 'list the entries whose keys start with a text')
    .argument('[prefix]', 'start of the keys', '')
    .action(async (prefix: string, options: Options, command: Command) => {
      const entries = await context.client(command).call('listKeys', { query: queryOf(prefix, options) });
      await show(context.io, options, entries, (items) => table(['KEY', 'VALUE'], items.map(entryLine)));
    });
  add('get', 'print the value of a key')
    .argument('<key>')
    .action(async (key: string, options: Options, command: Command) => {
      const entries = await context.client(command).call('listKeys', { query: queryOf(key, options) });
      const entry = entries.find((each) => each.key === key);
      if (entry === undefined)
        throw new CommandError(`the store has no key ${key}`, { hint: '`weir kvstore list` shows all keys' });
      await show(context.io, options, entry, ({ value }) => `${JSON.stringify(value, undefined, 2)}\n`);
    });
  add('watch', 'print all entries, and then their changes until interrupted')
    .argument('[prefix]', 'start of the keys', '')
    .action(async (prefix: string, options: Options, command: Command) => {
      const { io } = context;
      const changes = context
        .client(command)
        .lines('watchKeys', { query: queryOf(prefix, options) }, io.interrupted);
      for await (const change of changes)
        io.out(options.output === 'json' ? `${JSON.stringify(change)}\n` : changeText(change));
    });
}
