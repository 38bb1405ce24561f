/**
 * `weir firewall`: shows and restricts which clients can reach the host's ports, as in `weir firewall set
 * '203.0.113.0/24:22/tcp, all:443'`. This file defines the subcommands and prints their results. The agent's side is in
 * ../commands.ts.
 */
import { Argument, type Command } from 'commander';
import {
  type Context,
  durationText,
  type OutputOptions,
  printable,
  show,
  table,
  withOutput,
} from '../../../base/command/index.ts';
import type { api } from '../../../base/core/index.ts';
import { change, FORCE_HELP, revisionLine, withChangeOptions } from '../../../network/cli.ts';

const FOOTNOTE = '* Published by weir: the policy of the container must allow the client too.\n';

type RuleOptions = OutputOptions & { allHosts?: true };

/**
 * Sets the firewall's rule or, without `body`, deletes it. The list of `weir firewall set` is stored as one rule of the
 * policy.
 */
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
        for (const warning of answer.warnings ?? []) context.io.err(`Warning: ${printable(warning)}\n`);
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

type Port = api.FirewallPort;

/** The column OWNER for each kind of port. The asterisk refers to `FOOTNOTE`. */
const OWNERS: Record<Port['kind'], (port: Port) => string> = {
  process: ({ owner, pid }) => `${owner} (pid ${pid})`,
  'host-network': ({ owner }) => `container ${owner} (host network)`,
  published: ({ owner }) => `container ${owner} *`,
  service: ({ owner }) => `service ${owner} *`,
  docker: ({ owner }) => `container ${owner} (Docker)`,
  kernel: ({ owner }) => owner,
};

function peersText(openTo: readonly string[], except: readonly string[] = []): string {
  if (openTo.length === 0) return 'nobody';
  if (openTo.join() === 'host') return 'host only';
  return `${openTo.join(', ')}${except.length > 0 ? ` except ${except.join(', ')}` : ''}`;
}

function portTable(ports: readonly Port[]): string {
  const hasOutlook = ports.some(({ openToIfEnforced }) => openToIfEnforced !== undefined);
  const rows = ports.map((port) => [
    `${port.port}/${port.protocol.toLowerCase()}`,
    port.addresses.join(', '),
    OWNERS[port.kind](port),
    peersText(port.openTo, port.except) + (port.node === undefined ? '' : ` (on ${port.node})`),
    port.openToIfEnforced === undefined ? '' : peersText(port.openToIfEnforced),
  ]);
  const hasPublished = ports.some(({ kind }) => kind === 'published' || kind === 'service');
  const headers = ['PORT', 'ADDRESS', 'OWNER', 'OPEN TO', hasOutlook ? 'IF ENFORCED' : ''];
  return table(headers, rows) + (hasPublished ? FOOTNOTE : '');
}

function stateLine({ mode, hasRules }: Pick<api.FirewallStatus, 'mode' | 'hasRules'>): string {
  if (!hasRules) return `No rule selects this host, so its firewall closes no port (mode ${mode}).\n`;
  if (mode === 'enforce') return 'The host firewall is enforced.\n';
  return `The host firewall is in mode ${mode}: it closes no port until \`weir firewall mode enforce\`.\n`;
}

export function statusText(status: api.FirewallStatus): string {
  const { pending, ports, notes } = status;
  const waiting =
    pending === undefined
      ? ''
      : `Revision ${pending.revision} is pending: it is rolled back in ${durationText(pending.seconds)} unless you run \`weir policy confirm\`.\n`;
  const noted = notes.map((note) => `Note: ${printable(note)}\n`).join('');
  return `${stateLine(status)}${waiting}\n${portTable(ports)}${noted}`;
}

function sshLine({ port, openTo, except }: api.SshPort): string {
  if (openTo.length === 0) return `SSH (port ${port}) is closed.\n`;
  const stays = openTo.includes('all') ? 'stays open to' : 'is open only to';
  return `SSH (port ${port}) ${stays} ${printable(peersText(openTo, except))}.\n`;
}

/** Returns the output of `weir firewall set` and `unset`: the ports that the change affects, and who still reaches SSH. */
export function changeText(answer: api.FirewallChange): string {
  const { changed, ssh, mode, hasRules } = answer;
  const isClosed = ({ openTo }: Port): boolean => openTo.length === 0;
  const section = (title: string, ports: readonly Port[]): string =>
    ports.length === 0
      ? ''
      : `${title} ${mode === 'enforce' ? 'now' : 'if enforced'}:\n${portTable(ports)}\n`;
  return [
    revisionLine(answer),
    section('Closed', changed.filter(isClosed)),
    section(
      'Changed',
      changed.filter((port) => !isClosed(port)),
    ),
    changed.length === 0 ? 'Nothing changes for the ports that are in use.\n' : '',
    ...(hasRules ? ssh.map(sshLine) : []),
    mode === 'enforce' && hasRules ? '' : stateLine(answer),
  ].join('');
}
