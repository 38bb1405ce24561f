/**
 * Defines `weir ca print` and `weir ca rotate`, which show and replace this host's certificate authority (CA). weir's
 * proxy uses that CA to intercept containers' TLS connections, so their programs must trust its certificate. They find
 * it in the bundle, which they mount. Both commands only call the agent's API.
 */
import type { Command } from 'commander';
import { type Context, type OutputOptions, show, withOutput } from '../../../base/command/index.ts';
import type { api } from '../../../base/core/index.ts';

function rotatedText({ fingerprint }: api.Authority): string {
  return (
    `The new authority has the SHA-256 fingerprint ${fingerprint}.\n` +
    'Running programs keep working until the next rotation, and trust the old key until they read the bundle again.\n'
  );
}

export function addCa(program: Command, context: Context): void {
  const group = program
    .command('ca')
    .description("show or replace this host's CA (certificate authority) for TLS interception");
  withOutput(group.command('print'))
    .description('print the CA certificate, as PEM')
    .action(async (options: OutputOptions, command: Command) => {
      const authority = await context.client(command).call('getAuthority');
      await show(context.io, options, authority, ({ certificate }) => certificate);
    });
  withOutput(group.command('rotate'))
    .description('replace the CA and its key')
    .action(async (options: OutputOptions, command: Command) => {
      const call = { outcomeHint: '`weir ca print` shows the authority' };
      await show(
        context.io,
        options,
        await context.client(command).call('rotateAuthority', call),
        rotatedText,
      );
    });
}
