/**
 * `weir ui` serves the web page on 127.0.0.1, read-only, until the user interrupts it (local-server.ts). Its subcommands
 * manage the passwords and logins of the permanent page, which the setting `page-listen` turns on.
 */
import { once } from 'node:events';
import { type Command, InvalidArgumentError } from 'commander';
import {
  addListCommand,
  type Context,
  type OutputOptions,
  show,
  table,
  usage,
  withOutput,
} from '../../base/command/index.ts';
import type { api } from '../../base/core/index.ts';
import { readPassword } from './read-password.ts';

function parsePort(text: string): number {
  if (/^\d{1,5}$/.test(text) && Number(text) <= 65_535) return Number(text);
  throw new InvalidArgumentError('Write a number from 1 to 65535.');
}

export function addUi(program: Command, context: Context): void {
  const ui = program
    .command('ui')
    .description('serve a live map of connections and denials for the browser, until interrupted')
    .option('--port <number>', 'port on 127.0.0.1 (default: a free one)', parsePort)
    .action(async (options: { port?: number }, command: Command) => {
      const { io } = context;
      const client = context.client(command);
      // fails now if no agent is running, before an address is printed
      await client.call('getVersion');
      const { servePage } = await import('./local-server.ts');
      const { url, port, close } = await servePage(client, options.port ?? 0);
      io.out(`${url}\n`);
      io.err(
        `Open this address in a browser. It gives read access to all flows. Ctrl-C ends it.\n` +
          `From another machine, first run: ssh -L ${port}:127.0.0.1:${port} HOST\n`,
      );
      if (!io.interrupted.aborted) await once(io.interrupted, 'abort');
      close();
    });
  addPassword(ui, context);
  addListCommand(ui.command('logins'), context, {
    operation: 'listPageLogins',
    description: 'list the logins of the permanent page',
    human: loginTable,
  });
  addLogout(ui, context);
}

function endedLine(count: number): string {
  return `${count} ${count === 1 ? 'login' : 'logins'} ended\n`;
}

function loginTable(logins: api.PageLogin[]): string {
  const minute = (time: string): string => time.slice(0, 16).replace('T', ' ');
  return table(
    ['ID', 'ROLE', 'CLIENT', 'CREATED (UTC)', 'EXPIRES (UTC)'],
    logins.map(({ id, role, client, created, expires }) => [
      id,
      role,
      client,
      minute(created),
      minute(expires),
    ]),
  );
}

function addPassword(ui: Command, context: Context): void {
  withOutput(ui.command('password'))
    .description(
      'set the password of the permanent page, from a prompt or standard input, and end its logins',
    )
    .option('--read-only', 'the second password, with which a visitor can change nothing')
    .option('--remove', 'remove the password')
    .action(async (options: OutputOptions & { readOnly?: true; remove?: true }, command: Command) => {
      const client = context.client(command);
      const id = options.readOnly ? 'viewer' : 'admin';
      // Without an agent or without root, the command fails before it asks for the password.
      await client.call('listPageLogins');
      const change = options.remove
        ? await client.call('removePagePassword', { id })
        : await client.call('setPagePassword', { id, body: { password: await readPassword(context.io) } });
      const done = `${options.readOnly ? 'read-only ' : ''}password ${options.remove ? 'removed' : 'set'}\n`;
      await show(
        context.io,
        options,
        change,
        ({ endedLogins, page }) => `${done}${endedLogins > 0 ? endedLine(endedLogins) : ''}${page}\n`,
      );
    });
}

function addLogout(ui: Command, context: Context): void {
  withOutput(ui.command('logout'))
    .description('end a login of the permanent page')
    .argument('[id]', 'an ID from weir ui logins')
    .option('--all', 'end all logins')
    .action(async (id: string | undefined, options: OutputOptions & { all?: true }, command: Command) => {
      if (Boolean(id) === Boolean(options.all))
        throw usage('name either a login or --all', 'weir ui logins lists them');
      const ended = await context.client(command).call('endPageLogins', { id: id || 'all' });
      await show(context.io, options, ended, ({ length }) => endedLine(length));
    });
}
