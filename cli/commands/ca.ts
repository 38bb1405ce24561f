/** weir ca: the certificate authority with which this host ends TLS. */
import type { Command } from 'commander';
import type { api } from '../../base/core/index.ts';
import type { Context } from '../context.ts';
import { show, withOutput, type OutputOptions } from '../output/output.ts';

const PATH = '/v1/ca';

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
      const authority = await context.client(command).get<api.Authority>(PATH);
      await show(context.io, options, authority, ({ certificate }) => certificate);
    });
  withOutput(group.command('rotate'))
    .description('replace the CA and its key')
    .action(async (options: OutputOptions, command: Command) => {
      const call = { method: 'POST', outcomeHint: '`weir ca print` shows the authority' } as const;
      await show(
        context.io,
        options,
        await context.client(command).call<api.Authority>(PATH, call),
        rotatedText,
      );
    });
}
