/** Defines `weir notify test`. The agents send the messages, so the command never sees a URL. */
import type { Command } from 'commander';
import {
  CommandError,
  type Context,
  type OutputOptions,
  show,
  table,
  withOutput,
} from '../../base/command/index.ts';
import type { api } from '../../base/core/index.ts';

function resultTable(hosts: api.NotifyTest[]): string {
  return table(
    ['HOST', 'WEBHOOK', 'RESULT'],
    hosts.flatMap(({ node, webhooks, problems }) => [
      ...webhooks.map(({ name, error }) => [node, name, error ?? 'sent']),
      ...problems.map((problem) => [node, '-', problem]),
    ]),
  );
}

function hasFailed({ webhooks, problems }: api.NotifyTest): boolean {
  return problems.length > 0 || webhooks.some(({ error }) => error !== undefined);
}

export function addNotify(program: Command, context: Context): void {
  const group = program.command('notify').description('test the webhooks for notifications');
  withOutput(group.command('test'))
    .description('send a test message from each host to the webhooks in its notify-file')
    .option('--local', 'only this host')
    .action(async (options: OutputOptions & { local?: true }, command: Command) => {
      const hosts = await context
        .client(command)
        .call('testNotify', { query: options.local ? { local: true } : {} });
      await show(context.io, options, hosts, resultTable);
      const failed = hosts.filter(hasFailed).map(({ node }) => node);
      if (failed.length > 0) throw new CommandError(`the test has found problems on ${failed.join(', ')}`);
    });
}
