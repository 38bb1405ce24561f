/**
 * Builds the line `services` of `weir status`, which tells the user whether published ports work. It covers the ports
 * of `docker run -p` and those of services. It also names the services that currently send their connections to another
 * cluster, because they have no usable backend in this one.
 */
import type { api } from '../../base/core/index.ts';
import type { ServiceRegistry } from './registry.ts';
import type { ServiceView } from './view.ts';

/** The published ports of single containers. */
interface Ports {
  ports: { readonly count: number };
  /** Why the host's own processes do not reach published ports; undefined if they do. */
  socketsRefused: string | undefined;
}

/** The number of services that the status names. Further ones are only counted. */
const MAX_NAMED = 5;

/** Returns a text for each service that uses backends of other clusters. Those that this cluster has declared come first. */
function failoverNotes(found: readonly ServiceView[]): string[] {
  const ordered = found.toSorted((a, b) => Number(a.cluster !== undefined) - Number(b.cluster !== undefined));
  const all = ordered.flatMap(({ name, network, peers = [] }) => {
    const clusters = [...new Set(peers.filter(({ isUsed }) => isUsed).map(({ cluster }) => cluster))];
    return clusters.length === 0
      ? []
      : `service ${name} on network ${network} uses backends of cluster ${clusters.toSorted().join(' and ')}`;
  });
  const texts = [...new Set(all)];
  const more = texts.length - MAX_NAMED;
  return more > 0 ? [...texts.slice(0, MAX_NAMED), `${more} more use backends of other clusters`] : texts;
}

/** Returns the line `services` of `weir status`: the number of published ports, and those that do not work. */
export function servicesStatus(services: ServiceRegistry, datapath: Ports): api.Component {
  const { socketsRefused } = datapath;
  const found = services.list();
  const warnings: string[] = [];
  if (socketsRefused !== undefined) warnings.push(`not reachable from the host itself: ${socketsRefused}`);
  for (const { service, reason } of services.unpublished())
    warnings.push(`${service} is not completely in force: ${reason}`);
  const ofServices = found.reduce((sum, { hostPorts }) => sum + hostPorts.length, 0);
  return {
    state: warnings.length > 0 ? 'warning' : 'ok',
    message: [
      `${datapath.ports.count + ofServices} ports published`,
      ...failoverNotes(found),
      ...warnings,
    ].join(', '),
  };
}
