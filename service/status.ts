import type { api } from '../base/index.ts';
import type { ServiceRegistry } from './registry.ts';

/** The published ports of single containers. */
interface Ports {
  services: { readonly count: number };
  socketsRefused: string | undefined;
}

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
    message: [`${datapath.services.count + ofServices} ports published`, ...warnings].join(', '),
  };
}
