/**
 * The agent's HTTP API for `weir floating`, and the Prometheus metrics of floating addresses. These are IP addresses
 * that belong to services, and move to another host when one fails. The routes here are those of the API, not IP
 * routes.
 *
 * An address stays reserved for its service while the service is stopped. So this file also extends
 * `weir service delete`, which would otherwise leave the reservation behind.
 */
import { type api, counter, gauge, type Metric, type Routes, UserError } from '../../base/core/index.ts';
import type { ServiceCommands, ServiceRegistry } from '../../network/service/index.ts';
import type { NetworkConfig } from '../../network/settings.ts';
import type { FloatingCommands } from './commands.ts';
import type { Floating } from './floating.ts';

interface Sources {
  config: NetworkConfig;
  floating: Floating;
  floatingCommands: FloatingCommands;
  services: ServiceRegistry;
}

export function floatingRoutes({
  floating,
  floatingCommands: commands,
}: Pick<Sources, 'floating' | 'floatingCommands'>): Routes {
  return {
    listFloatingAddresses: () => floating.list(),
    listFloatingRanges: () => [...floating.ranges],
    addFloatingRange: async ({ id, body, audit }) => {
      const result = await commands.add(id, body());
      const { range, change } = result;
      if (change !== 'none') audit({ event: change === 'added' ? 'floating.add' : 'floating.update', range });
      return result;
    },
    deleteFloatingRange: async ({ id, audit }) => {
      const range = await commands.delete(id);
      audit({ event: 'floating.delete', range });
      return range;
    },
    releaseFloatingAddress: async ({ id, audit }) => {
      const released = await commands.release(id);
      audit({ event: 'floating.release', ...released });
      return released;
    },
  };
}

/**
 * Deletes a service, and releases its floating addresses, which stay reserved even after its network is gone. It wraps
 * `remove`, the ordinary deletion. `where` may select a network, or a single port.
 */
export async function deleteService(
  { services, floatingCommands }: Pick<Sources, 'services' | 'floatingCommands'>,
  remove: ServiceCommands['delete'],
  ...[name, where]: Parameters<ServiceCommands['delete']>
): Promise<api.Deletion> {
  const reserved = floatingCommands.networksOf(name);
  if (reserved.length === 0) return remove(name, where);
  const networksNow = (): string[] =>
    services.list().flatMap((view) => (view.name === name ? view.network : []));
  const before = networksNow();
  // The user has named a network on which only the reservation is left, so there is no service to remove.
  const isOnlyReserved = reserved.includes(where.network ?? '') && !before.includes(where.network ?? '');
  const deletion = isOnlyReserved ? { count: 0, containers: [] } : await remove(name, where);
  const selectedReserved = reserved.filter(
    (network) => where.port === undefined && network === (where.network ?? network),
  );
  const after = networksNow();
  // These are the networks on which the service is gone now, or if it did not exist, those that have its reservations.
  const deleted =
    before.length > 0 && !isOnlyReserved
      ? before.filter((network) => !after.includes(network))
      : selectedReserved;
  const [network, ...others] = new Set(deleted);
  if (others.length > 0)
    throw new UserError(
      'SERVICE_AMBIGUOUS',
      `a service ${name} has a floating address on ${deleted.length} networks`,
      {
        hint: `add --network with one of ${deleted.join(', ')}`,
      },
    );
  const released = network === undefined ? [] : await floatingCommands.releaseService(name, network);
  return released.length === 0 ? deletion : { ...deletion, released };
}

export function floatingMetrics({ floating, config }: Pick<Sources, 'floating' | 'config'>): Metric[] {
  if (!floating.isInUse) return [];
  const used = new Set(floating.uses().map(({ on }) => on));
  const addresses = floating.list().filter(({ address }) => used.has(address));
  const each = (valueOf: (hosts: string[]) => number): [Record<string, string>, number][] =>
    addresses.map(({ address, range, hosts }) => [{ address, range }, valueOf(hosts)]);
  const { takeovers, hookFailures } = floating.counters();
  return [
    gauge(
      'weir_floating_held',
      'Whether this host holds a floating address',
      each((hosts) => Number(hosts.includes(config.nodeName))),
    ),
    gauge(
      'weir_floating_holders',
      'Hosts that hold a floating address with published ports',
      each((hosts) => hosts.length),
    ),
    counter('weir_floating_takeovers_total', 'Times that this host has taken a floating address', takeovers),
    counter('weir_floating_hook_failures_total', 'Failed runs of floating-hook', hookFailures),
  ];
}
