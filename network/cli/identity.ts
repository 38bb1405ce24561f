/**
 * `weir identity list` and `get`. The commands show the labels behind each number, and how many endpoints have it.
 */
import type { Command } from 'commander';
import {
  collect,
  type Context,
  facts,
  type OutputOptions,
  show,
  table,
  usage,
  withOutput,
} from '../../base/command/index.ts';
import type { api } from '../../base/core/index.ts';

interface Options extends OutputOptions {
  label?: string[];
}

function list(identities: api.Identity[]): string {
  const inCluster = identities.some(({ nodes }) => nodes !== undefined);
  return table(
    ['ID', 'LABELS', 'ENDPOINTS', ...(inCluster ? ['HOST'] : [])],
    identities.map(({ id, labels, endpoints, nodes = [], cluster }) => [
      id,
      labels,
      endpoints,
      cluster === undefined ? nodes : `cluster ${cluster}`,
    ]),
  );
}

function block({ id, labels, endpoints }: api.Identity): string {
  return facts([
    ['Identity', id],
    ['Labels', labels],
    ['Endpoints', endpoints],
  ]);
}

export function addIdentity(program: Command, context: Context): void {
  const group = program.command('identity').description('show security identities');
  withOutput(group.command('list'))
    .description('list all identities, or those with the given labels')
    .argument('[labels...]', 'source:key=value, key=value or key')
    .action(async (labels: string[], options: OutputOptions, command: Command) => {
      const found = await context.client(command).call('listIdentities', { query: { labels } });
      await show(context.io, options, found, list);
    });
  withOutput(group.command('get'))
    .description('show an identity, or all identities with a label')
    .argument('[id]', 'identity number')
    .option('--label <label>', 'identities with this label (may be repeated)', collect)
    .action(async (id: string | undefined, options: Options, command: Command) => {
      if ((id === undefined) === (options.label === undefined))
        throw usage(
          'give either an identity or a label',
          'write weir identity get ID or weir identity get --label LABEL',
        );
      const client = context.client(command);
      if (id !== undefined) {
        return show(context.io, options, await client.call('getIdentity', { id }), block);
      }
      const found = await client.call('listIdentities', { query: { labels: options.label } });
      return show(context.io, options, found, (identities) => identities.map(block).join('\n'));
    });
}
