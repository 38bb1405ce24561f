/** Floating addresses for the API and the metrics. */
import { type api, UserError } from '../../base/core/index.ts';
import type { Floating, FloatingCommands } from '../../features/floating/index.ts';
import { counter, gauge, type Metric } from '../../observe/index.ts';
import type { ServiceCommands, ServiceRegistry } from '../../network/service/index.ts';
import type { AgentState } from '../api/state.ts';
import type { AgentConfig } from '../config/config.ts';

interface Sources {
  config: AgentConfig;
  floating: Floating;
  floatingCommands: FloatingCommands;
  services: ServiceRegistry;
  serviceCommands: ServiceCommands;
}

export function floatingCalls(parts: Sources): Pick<AgentState, 'floating' | 'deleteService'> {
  const { floating, floatingCommands: commands } = parts;
  return {
    floating: {
      addresses: () => floating.list(),
      ranges: () => floating.ranges,
      add: (name, spec) => commands.add(name, spec),
      delete: (name) => commands.delete(name),
      release: (address) => commands.release(address),
    },
    deleteService: (name, where) => deleteService(parts, name, where),
  };
}

/** Also releases the floating addresses of the service, which outlast its network. */
async function deleteService(
  { services, serviceCommands, floatingCommands }: Sources,
  ...[name, where]: Parameters<AgentState['deleteService']>
): Promise<api.Deletion> {
  const reserved = floatingCommands.networksOf(name);
  if (reserved.length === 0) return serviceCommands.delete(name, where);
  const networksNow = (): string[] =>
    services.list().flatMap((view) => (view.name === name ? view.network : []));
  const before = networksNow();
  const isFormer = reserved.includes(where.network ?? '') && !before.includes(where.network ?? '');
  const deletion = isFormer ? { count: 0, containers: [] } : await serviceCommands.delete(name, where);
  const former = reserved.filter(
    (network) => where.port === undefined && network === (where.network ?? network),
  );
  const after = networksNow();
  const deleted =
    before.length > 0 && !isFormer ? before.filter((network) => !after.includes(network)) : former;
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
