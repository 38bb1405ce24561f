/**
 * Defines `weir floating add`, `list` and `delete`. A floating address belongs to a service instead of a host, so
 * another host can answer for it when one fails. These commands manage the ranges, the named pools from which services
 * get such addresses. They only call the agent's API (routes.ts) and print the result.
 */
import type { Command } from 'commander';
import {
  type Context,
  type OutputOptions,
  show,
  table,
  usage,
  withOutput,
} from '../../base/command/index.ts';
import type { api } from '../../base/core/index.ts';

interface AddOptions extends OutputOptions {
  announce?: string;
  hosts?: string[];
}

function spanText({ first, last }: api.FloatingRange): string {
  return first === last ? first : `${first}-${last}`;
}

function addressTable(addresses: api.FloatingAddress[]): string {
  return table(
    ['ADDRESS', 'RANGE', 'ANNOUNCE', 'HOSTS', 'SERVICES'],
    addresses.map(({ address, range, announce, hosts, services }) => [
      address,
      range,
      announce,
      hosts.join() || 'none',
      services.join(),
    ]),
  );
}

function rangeTable(ranges: api.FloatingRange[]): string {
  return table(
    ['RANGE', 'ADDRESSES', 'ANNOUNCE', 'HOSTS'],
    ranges.map((range) => [range.name, spanText(range), range.announce, range.hosts.join() || 'all']),
  );
}

function changeText({ range, change }: api.FloatingRangeChange): string {
  if (change === 'none') return `Range ${range.name} exists already\n`;
  if (change === 'changed')
    return `Changed the hosts of range ${range.name} to ${range.hosts.join(', ') || 'all'}\n`;
  return `Added range ${range.name}: ${spanText(range)}. Use it with a label such as weir.publish=${range.name}:80:80\n`;
}

/** Parses the value of `--hosts`. `before` has the names from earlier uses of the option. */
function names(text: string, before: string[] = []): string[] {
  return [...before, ...text.split(',').map((name) => name.trim())];
}

/** Refuses a name that is empty or only dots. It becomes part of the URL, where it would select another path. */
function requireName(name: string): string {
  if (/^\.*$/.test(name)) throw usage('the name of the range is missing', 'write a name such as lan');
  return name;
}

export function addFloating(program: Command, context: Context): void {
  const group = program
    .command('floating')
    .description('manage floating addresses, which services keep when a host fails');
  withOutput(group.command('add'))
    .description('add a range of addresses for weir.publish; for an existing range, set its --hosts')
    .argument('<name>', 'name of the range, such as lan')
    .argument('<addresses>', 'FIRST-LAST, a CIDR or one address')
    .option(
      '--announce <method>',
      'arp (also NDP), route for a routing daemon, or hook for a cloud (default: arp)',
    )
    .option('--hosts <name,...>', 'only these hosts may hold the addresses (default: all)', names)
    .action(async (name: string, addresses: string, options: AddOptions, command: Command) => {
      const { output: _output, ...settings } = options;
      const body: api.FloatingRangeSpec = { addresses, ...settings };
      const client = context.client(command);
      const result = await client.call('addFloatingRange', { id: requireName(name), body });
      await show(context.io, options, result, changeText);
    });
  withOutput(group.command('list'))
    .description('list the addresses that services have, and the hosts that hold them')
    .option('--ranges', 'list the ranges instead')
    .action(async (options: OutputOptions & { ranges?: true }, command: Command) => {
      const client = context.client(command);
      if (options.ranges)
        await show(context.io, options, await client.call('listFloatingRanges'), rangeTable);
      else await show(context.io, options, await client.call('listFloatingAddresses'), addressTable);
    });
  group
    .command('delete')
    .description('delete a range, or release the address of a former service; fails while a service uses it')
    .argument('<name|address>', 'name of a range, or an address of weir floating list')
    .action(async (name: string, _options: object, command: Command) => {
      const client = context.client(command);
      // The name of a range has neither dots nor colons, so this is an address.
      if (/[.:]/.test(name)) {
        const { address, service } = await client.call('releaseFloatingAddress', { id: requireName(name) });
        return context.io.out(`Released ${address} of service ${service}\n`);
      }
      const range = await client.call('deleteFloatingRange', { id: requireName(name) });
      context.io.out(`Deleted range ${range.name}\n`);
    });
}
