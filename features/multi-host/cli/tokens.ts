/** The command `weir cluster token`: tokens for a day, and lasting ones for a launch template. */
import type { Command } from 'commander';
import {
  addListCommand,
  type Context,
  durationText,
  parseDuration,
  table,
  usage,
} from '../../../base/command/index.ts';

const [MIN_SECONDS, MAX_SECONDS] = [60, 30 * 86_400];

/** Parses the value of `--temporary`. */
export function temporarySeconds(text: string): number {
  const seconds = parseDuration(text) ?? 0;
  if (seconds >= MIN_SECONDS && seconds <= MAX_SECONDS) return Math.round(seconds);
  throw usage(`--temporary: "${text}" is not a time between 1m and 30d`, 'write --temporary 10m');
}

export function joinText(token: string): string {
  return `On other hosts, within 24 hours:\n\n    weir cluster join ${token}\n`;
}

function addLasting(token: Command, context: Context): void {
  token
    .command('create')
    .description(
      'print a token that lasts until it is revoked; a host with it replaces a dead one of its name or address',
    )
    .argument('<name>', 'name of the token, such as that of a launch template')
    .option(
      '--temporary <time>',
      'its hosts run no etcd, and are evicted after a silence of this time',
      temporarySeconds,
    )
    .action(async (name: string, { temporary }: { temporary?: number }, command: Command) => {
      if (!/^\w[\w.-]{0,62}$/.test(name))
        throw usage(
          `${JSON.stringify(name)} is not a name`,
          'write up to 63 letters, digits, dots and dashes',
        );
      const call = { id: name, body: { temporarySeconds: temporary } };
      context.io.out(`${(await context.client(command).call('createLastingToken', call)).token}\n`);
    });
  addListCommand(token.command('list'), context, {
    operation: 'listLastingTokens',
    description: 'list the lasting tokens',
    human: (tokens) =>
      table(
        ['NAME', 'CREATED', 'HOSTS'],
        tokens.map(({ name, createdAt, temporarySeconds: seconds }) => [
          name,
          createdAt.slice(0, 10),
          seconds === undefined ? 'permanent' : `temporary, ${durationText(seconds)}`,
        ]),
      ),
  });
  token
    .command('revoke')
    .description('make a lasting token invalid; the hosts that have joined with it stay')
    .argument('<name>')
    .action(async (name: string, _options: object, command: Command) => {
      await context.client(command).call('revokeLastingToken', { id: name });
      context.io.out(`The token ${name} admits no host any more\n`);
    });
}

export function addToken(group: Command, context: Context): void {
  const print = (query: { rotate?: true }) => async (_options: object, command: Command) => {
    const { token } = await context.client(command).call('createToken', { query });
    context.io.out(joinText(token));
  };
  const token = group
    .command('token')
    .description('print the command with which other hosts join')
    .action(print({}));
  token
    .command('rotate')
    .description('make all earlier tokens invalid, also lasting ones, and print a new one')
    .action(print({ rotate: true }));
  addLasting(token, context);
}
