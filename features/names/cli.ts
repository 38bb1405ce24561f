/**
 * The command `weir fqdn cache list`, which shows the addresses that rules with DNS names currently allow. weir learns
 * these addresses from the answers to the DNS queries of containers.
 */
import type { Command } from 'commander';
import { addListCommand, type Context, type ListCommand, table } from '../../base/command/index.ts';

const names: ListCommand<'listNames'> = {
  operation: 'listNames',
  description: 'list the addresses to which DNS names of rules have resolved',
  human: (items) =>
    table(
      ['NAME', 'ADDRESS', 'EXPIRES'],
      items.map(({ name, address, expires, isIgnored }) => [
        name,
        isIgnored === true ? `${address} (ignored: not external)` : address,
        expires,
      ]),
    ),
};

export function addFqdn(program: Command, context: Context): void {
  const fqdn = program.command('fqdn').description('show DNS names').command('cache');
  addListCommand(fqdn.description('show resolved names').command('list'), context, names);
}
