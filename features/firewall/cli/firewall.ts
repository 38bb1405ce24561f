/** weir firewall: shows and restricts who reaches the ports of the host. */
import { Argument, type Command } from 'commander';
import {
  type Context,
  type OutputOptions,
  printable,
  show,
  withOutput,
} from '../../../base/command/index.ts';
import type { api } from '../../../base/core/index.ts';
import { change, FORCE_HELP, withChangeOptions } from '../../../network/cli.ts';
import { changeText, statusText } from './firewall-text.ts';

type RuleOptions = OutputOptions & { allHosts?: true };

/** Without `body`, it deletes the rule. */
async function changeRule(context: Context, command: Command, body?: api.FirewallEntries): Promise<void> {
  const options = command.opts<RuleOptions>();
  const query = { allHosts: options.allHosts };
  const answer = await (body === undefined
    ? change(context, command, 'deleteFirewallRule', { query })
    : change(context, command, 'setFirewallRule', { query, body }));
  await show(context.io, options, answer, changeText);
  for (const warning of answer.warnings) context.io.err(`Warning: ${printable(warning)}\n`);
}

function addRuleCommands(group: Command, context: Context): void {
  withChangeOptions(withOutput(group.command('set')))
    .description('open these ports of the host and close the others; replaces the former list')
    .argument('<entries...>', "as in weir.ingress, such as '203.0.113.0/24:22/tcp, all:443'")
    .option('--all-hosts', 'set the list that all hosts of the cluster have beside their own')
    .action((entries: string[], _options: RuleOptions, command: Command) =>
      changeRule(context, command, { entries: entries.join(', ') }),
    );
  withChangeOptions(withOutput(group.command('unset')))
    .description('delete the list of weir firewall set')
    .option('--all-hosts', 'delete the list for all hosts')
    .action((_options: RuleOptions, command: Command) => changeRule(context, command));
}

function addMode(group: Command, context: Context): void {
  withOutput(group.command('mode'))
    .description("show or set whether this host's firewall drops packets, only reports them, or is off")
    .addArgument(new Argument('[mode]', 'the new mode').choices(['enforce', 'audit', 'off']))
    .option('--force', FORCE_HELP)
    .action(
      async (
        mode: api.FirewallModeSetting['mode'] | undefined,
        options: OutputOptions & { force?: true },
        command: Command,
      ) => {
        const client = context.client(command);
        const answer = await (mode === undefined
          ? client.call('getFirewallMode')
          : client.call('setFirewallMode', { body: { mode }, query: { force: options.force } }));
        await show(context.io, options, answer, (now) => `Mode: ${now.mode}\n`);
      },
    );
}

export function addFirewall(program: Command, context: Context): void {
  const group = program
    .command('firewall')
    .description('show and restrict who reaches the ports of this host');
  withOutput(group.command('status'))
    .description('list the listening and published ports, their owners, and to whom they are open')
    .action(async (options: OutputOptions, command: Command) => {
      const status = await context.client(command).call('getFirewall');
      await show(context.io, options, status.ports, () => statusText(status));
    });
  addRuleCommands(group, context);
  addMode(group, context);
}
