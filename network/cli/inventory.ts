/**
 * The commands that list what the agent manages: `weir network list` for networks, `weir ipam list` for address pools
 * and their usage, `weir ip list` for addresses and their identities, and `weir config` for settings. network.ts adds
 * the commands that create and delete networks.
 */
import type { Command } from 'commander';
import {
  addListCommand,
  type Context,
  type ListCommand,
  type OutputOptions,
  show,
  table,
  withOutput,
} from '../../base/command/index.ts';
import type { api } from '../../base/core/index.ts';
import { addNetworkChanges, ignoredOptions } from './network.ts';
import { parseOptions } from './options.ts';

const networks: ListCommand<'listNetworks'> = {
  operation: 'listNetworks',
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

const pools: ListCommand<'listPools'> = {
  operation: 'listPools',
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

const addresses: ListCommand<'listAddresses'> = {
  operation: 'listAddresses',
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
          ? await client.call('getConfig')
          : await client.call('setConfig', { body: parseOptions(given) });
      await show(context.io, options, found, settingsText);
    });
}

export function addInventory(program: Command, context: Context): void {
  const network = program.command('network').description('manage networks');
  addListCommand(network.command('list'), context, networks);
  addNetworkChanges(network, context);
  addListCommand(program.command('ipam').description('show address pools').command('list'), context, pools);
  addListCommand(program.command('ip').description('show addresses').command('list'), context, addresses);

  addConfig(program, context);
}
