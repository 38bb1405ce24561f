/** weir network, ipam, ip and config: lists of networks, address pools, addresses and settings. */
import type { Command } from 'commander';
import type { api } from '../../base/core/index.ts';
import type { Context } from '../context.ts';
import { parseOptions } from '../options.ts';
import { show, withOutput, type OutputOptions } from '../output/output.ts';
import { table } from '../output/table.ts';
import { addNetworkChanges, ignoredOptions } from './network.ts';

interface List<T> {
  path: string;
  description: string;
  human: (items: T[]) => string;
}

/** Makes `command` print a list of the API. */
export function addListCommand<T>(
  command: Command,
  context: Context,
  { path, description, human }: List<T>,
): void {
  withOutput(command)
    .description(description)
    .action(async (options: OutputOptions, self: Command) => {
      await show(context.io, options, await context.client(self).get<T[]>(path), human);
    });
}

const networks: List<api.Network> = {
  path: '/v1/networks',
  description: 'list the networks of weir',
  human: (items) =>
    table(
      ['NAME', 'ID', 'SUBNETS', 'GATEWAYS', 'ISOLATION', 'INTERNAL', 'MTU', 'ENDPOINTS', 'SPAN'],
      items.map((network) => [
        network.name,
        network.id.slice(0, 12),
        network.subnets,
        network.gateways,
        network.isolation,
        network.internal ? 'yes' : 'no',
        network.mtu,
        network.endpoints,
        network.span ?? '',
      ]),
    ) + items.flatMap(ignoredOptions).join(''),
};

/** Formats large numbers as a power of two: "2^64". */
function amount(capacity: number): string {
  return Number.isSafeInteger(capacity) ? String(capacity) : `2^${Math.round(Math.log2(capacity))}`;
}

const pools: List<api.Pool> = {
  path: '/v1/ipam',
  description: 'list address pools and their usage',
  human: (items) =>
    table(
      ['POOL', 'RANGE', 'GATEWAY', 'NETWORKS', 'ALLOCATED', 'QUARANTINED', 'CAPACITY'],
      items.map((pool) => [
        pool.cidr,
        pool.range,
        pool.gateway,
        pool.networks,
        pool.allocated,
        pool.resting,
        amount(pool.capacity),
      ]),
    ),
};

const nodes: List<api.Node> = {
  path: '/v1/nodes',
  description: 'list the hosts of the cluster',
  human: (items) =>
    table(
      ['NAME', 'ADDRESS', 'STATE', 'ROUTING', 'VERSION', 'POLICY REVISION', ''],
      items.map(({ name, address, state, routing, version, revision, local }) => [
        name,
        address,
        state,
        routing,
        version,
        revision === 0 ? 'unknown' : revision,
        local ? 'this host' : '',
      ]),
    ),
};

const addresses: List<api.Address> = {
  path: '/v1/ips',
  description: 'list addresses and their identities',
  human: (items) =>
    table(
      [
        'IP PREFIX/ADDRESS',
        'IDENTITY',
        'LABELS',
        'ENDPOINT',
        'CONTAINER',
        ...(items.some(({ node, cluster }) => (node ?? cluster) !== undefined) ? ['HOST'] : []),
      ],
      items.map(({ cidr, identity, labels, endpoint, containerName, node = '', cluster }) => [
        cidr,
        identity,
        labels,
        endpoint === 0 ? '' : endpoint,
        containerName,
        cluster === undefined ? node : `cluster ${cluster}`,
      ]),
    ),
};

const names: List<api.ResolvedName> = {
  path: '/v1/names',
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

const settingsText = (items: api.Setting[]): string =>
  table(
    ['NAME', 'VALUE', 'SOURCE'],
    items.map(({ name, value, source }) => [name, value, source]),
  );

function addConfig(program: Command, context: Context): void {
  withOutput(program.command('config'))
    .description('show the settings of the agent and their sources, or change one until the agent restarts')
    .argument('[option...]', 'PolicyAuditMode=enable or PolicyAuditMode=disable')
    .action(async (given: string[], options: OutputOptions, command: Command) => {
      const client = context.client(command);
      const found =
        given.length === 0
          ? await client.get<api.Setting[]>('/v1/config')
          : await client.call<api.Setting[]>('/v1/config', { method: 'PATCH', body: parseOptions(given) });
      await show(context.io, options, found, settingsText);
    });
}

export function addInventory(program: Command, context: Context): void {
  const network = program.command('network').description('manage networks');
  addListCommand(network.command('list'), context, networks);
  addNetworkChanges(network, context);
  addListCommand(program.command('ipam').description('show address pools').command('list'), context, pools);
  addListCommand(program.command('ip').description('show addresses').command('list'), context, addresses);
  addListCommand(program.command('node').description('show hosts').command('list'), context, nodes);
  const fqdn = program.command('fqdn').description('show DNS names').command('cache');
  addListCommand(fqdn.description('show resolved names').command('list'), context, names);
  addConfig(program, context);
}
