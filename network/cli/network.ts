/**
 * `weir network create` and `delete`. Users of containerd, Podman and Nomad need them, because they may have no Docker
 * to create a weir network with. The options follow those of `docker network create`. This file parses them, and the
 * agent makes the change.
 */
import { type Command, Option } from 'commander';
import {
  collect,
  type Context,
  type OutputOptions,
  show,
  usage,
  withOutput,
} from '../../base/command/index.ts';
import type { api } from '../../base/core/index.ts';

const SPAN = 'weir.span';
/** The hint that is shown if the agent does not respond, so that it is unknown whether the change was made. */
const outcomeHint = 'see weir network list';

interface CreateOptions extends OutputOptions {
  subnet?: string[];
  gateway?: string[];
  ipRange?: string[];
  ipv6?: true;
  internal?: true;
  opt?: string[];
  span?: string;
}

export function ignoredOptions({ name, ignoredOptions: options }: api.Network): string[] {
  return options.map((option) => `Warning: network ${name}: option ${option} has no effect\n`);
}

function networkOptions({ opt = [], span }: CreateOptions): Record<string, string> {
  const options = new Map<string, string>(span === undefined ? [] : [[SPAN, span]]);
  for (const text of opt) {
    const [, key, value = ''] = /^([^=]+)=(.*)$/s.exec(text) ?? [];
    if (key === undefined)
      throw usage(
        `--opt ${JSON.stringify(text)} is not KEY=VALUE`,
        'write, for example, --opt weir.mtu=1400',
      );
    if ((options.get(key) ?? value) !== value) throw usage(`option ${key} has two values`, 'give it once');
    options.set(key, value);
  }
  return Object.fromEntries(options);
}

function networkSpec(name: string, options: CreateOptions): api.NetworkSpec {
  const { subnet = [], gateway = [], ipRange = [], ipv6 = false, internal = false } = options;
  return {
    name,
    subnets: subnet,
    gateways: gateway,
    ipRanges: ipRange,
    ipv6,
    internal,
    options: networkOptions(options),
  };
}

function createdText(network: api.Network, isNew: boolean): string {
  return `${isNew ? 'Created' : 'Unchanged'} network ${network.name}: ${network.subnets.join(', ')}\n${ignoredOptions(network).join('')}`;
}

/** Returns `name`. Refuses an empty name and one of only dots, which would change the path of the request's URL. */
function requireName(name: string): string {
  if (/^\.*$/.test(name)) throw usage('the name of the network is missing', 'write a name such as shop');
  return name;
}

export function addNetworkChanges(group: Command, context: Context): void {
  withOutput(group.command('create'))
    .description(
      'create a network for containerd, Podman and Nomad; Docker can use it only with --span cluster or mesh',
    )
    .argument('<name>', 'name of the network')
    .option('--subnet <cidr>', 'its subnet; once for IPv4 and once for IPv6 (default: a free one)', collect)
    .option('--gateway <address>', 'gateway of a --subnet (default: its first address)', collect)
    .option('--ip-range <cidr>', 'part of a --subnet from which containers get addresses', collect)
    .option('--ipv6', 'give it an IPv6 subnet too')
    .option('--internal', 'no traffic to or from the outside')
    .option('--opt <key=value>', 'network option, such as weir.egress=none; can be repeated', collect)
    .addOption(
      new Option(
        '--span <scope>',
        'cluster creates it on all hosts; mesh also shows it to other clusters',
      ).choices(['host', 'cluster', 'mesh']),
    )
    .action(async (name: string, options: CreateOptions, command: Command) => {
      const body = networkSpec(requireName(name), options);
      const client = context.client(command);
      const before = await client.call('listNetworks').catch((): api.Network[] => []);
      const network = await client.call('createNetwork', { body, outcomeHint });
      await show(context.io, options, network, (made) =>
        createdText(made, !before.some(({ id }) => id === made.id)),
      );
    });
  group
    .command('delete')
    .alias('rm')
    .description('delete networks, also those of Docker; fails while one has containers on any host')
    .argument('<name...>', 'name or ID of a network')
    .action(async (names: string[], _options: object, command: Command) => {
      for (const name of new Set(names.map(requireName))) {
        await context.client(command).call('deleteNetwork', { id: name, outcomeHint });
        context.io.out(`Deleted network ${name}\n`);
      }
    });
}
