/**
 * Resolves a service that is the destination of `weir policy trace`, written as `service:web` or, if several networks
 * have one of that name, `service:NETWORK/web`.
 *
 * Policy applies to the backend that a connection reaches, not to the service's virtual IP. So if port 80 of `web`
 * leads to port 8080 of a container, the trace is for port 8080 of that container.
 */
import { type api, UserError } from '../../../base/core/index.ts';
import type { ServiceView } from '../../../network/service/index.ts';
import type { TracePort } from '../../../policy/index.ts';
import type { ParsedTrace, TraceSources } from '../sources.ts';

type BackendPort = api.TracePort & Pick<TracePort, 'frontend'>;

/**
 * Replaces a service by a backend, and ports of the service by ports of the backend: policy is decided on these. Other
 * requests are returned unchanged. Throws UserError SERVICE_NOT_FOUND, SERVICE_AMBIGUOUS, or TRACE_INVALID if the
 * service has no such port, no backend, or backends with different identities on this host. If other hosts have
 * backends, the result lists all backends that are containers in its field `backends`, so that each is traced.
 */
export function withBackend(
  sources: Pick<TraceSources, 'services' | 'endpoints' | 'containers'>,
  request: ParsedTrace,
): ParsedTrace {
  const text = /^service:(.+)$/.exec(request.destination.endpoint ?? '')?.[1];
  if (text === undefined) return request;
  const all = matchingPorts(
    [...sources.services.list(), ...(sources.containers?.servicesElsewhere() ?? [])],
    text,
  ).map(withPeers);
  const { ports, dports } = selectPorts(all, request.dports, text);
  const [backend] = ports.flatMap(({ backends }) => backends);
  if (backend === undefined) throw invalid(`service ${text} has no backend`, 'connections to it are refused');
  const containers = ports.flatMap(({ backends }) => backends.flatMap(({ member }) => member ?? []));
  const addressesInOtherClusters = ports.flatMap(({ peers = [] }) =>
    peers.flatMap(({ address, isUsed }) => (isUsed ? address : [])),
  );
  if (addressesInOtherClusters.length > 0 || containers.some(({ node }) => node !== undefined)) {
    const addresses = new Set([
      ...containers.flatMap((member) => member.addresses.slice(0, 1)),
      ...addressesInOtherClusters,
    ]);
    const backends = [...addresses].map((address) => ({ address }));
    return { ...request, destination: { address: backend.address }, dports, backends };
  }
  const keys = new Set(containers.map(({ key }) => key));
  const members = sources.endpoints.list().filter(({ key }) => keys.has(key));
  if (new Set(members.map(({ identity }) => identity)).size > 1) {
    const names = members.map(({ containerName }) => `container-name:${containerName}`);
    throw invalid(
      `the backends of service ${text} have different labels`,
      `trace one of ${names.join(', ')}`,
    );
  }
  const destination =
    backend.member === undefined
      ? { address: backend.address }
      : { endpoint: `docker-endpoint:${backend.member.key}` };
  return { ...request, destination, dports };
}

/** Returns the service with its backends in other clusters (`peers`) in place of its own, if any of them is in use. */
function withPeers(view: ServiceView): ServiceView {
  const used = view.peers?.filter(({ isUsed }) => isUsed) ?? [];
  return used.length === 0 ? view : { ...view, backends: used.map((peer) => ({ ...peer, weight: 1 })) };
}

function matchingPorts(services: readonly ServiceView[], text: string): ServiceView[] {
  const found = services.filter(({ name, network }) => text === name || text === `${network}/${name}`);
  const networks = [...new Set(found.map(({ network }) => network))];
  if (networks.length === 1) return found;
  if (networks.length === 0)
    throw new UserError('SERVICE_NOT_FOUND', `no service ${text} on this host`, {
      hint: '`weir service list` shows all services',
    });
  throw new UserError('SERVICE_AMBIGUOUS', `${networks.length} networks have a service ${text}`, {
    hint: `write ${networks.map((network) => `service:${network}/${text}`).join(' or ')}`,
  });
}

/** Returns the ports of the service that a trace asks for, and the ports of the backends behind them. */
function selectPorts(
  all: ServiceView[],
  asked: readonly api.TracePort[],
  text: string,
): { ports: ServiceView[]; dports: api.TracePort[] } {
  if (asked.length === 0) return { ports: all, dports: all.flatMap(targetPorts) };
  const meant = all.filter((port) => asked.some((dport) => hasPort(port, dport)));
  return {
    ports: meant.length > 0 ? meant : all,
    dports: asked.flatMap((dport) => backendPorts(all, dport, text)),
  };
}

function hasPort(service: ServiceView, { port, protocol }: api.TracePort): boolean {
  return service.port === port && (protocol === 'ANY' || service.protocol.toUpperCase() === protocol);
}

/** Returns the ports of the backends behind a port of the service. */
function backendPorts(
  services: readonly ServiceView[],
  { port, protocol }: api.TracePort,
  text: string,
): BackendPort[] {
  const found = services.filter((service) => hasPort(service, { port, protocol }));
  if (found.length > 0) return found.flatMap(targetPorts);
  const ofSwarm = services.find((service) => service.protocol === 'any');
  if (ofSwarm !== undefined) return [{ port, protocol, frontend: frontendAt(ofSwarm, port) }];
  const known = services.map((service) => `${service.port}/${service.protocol}`);
  throw invalid(
    `service ${text} has no port ${port}/${protocol.toLowerCase()}`,
    `it has ${known.join(', ')}`,
  );
}

/** Returns the ports of the backends. Returns none for a Swarm service, which forwards all ports. */
function targetPorts(service: ServiceView): BackendPort[] {
  const { port: own, protocol, backends } = service;
  if (protocol === 'any') return [];
  const ports = new Set(backends.map(({ port }) => port));
  return [...ports].map((port) => ({
    port,
    protocol: protocol.toUpperCase() as api.ServiceProtocol,
    frontend: frontendAt(service, own),
  }));
}

function frontendAt({ name, addresses }: ServiceView, port: number): TracePort['frontend'] {
  return { kind: 'service', port, service: [name, ...addresses] };
}

function invalid(message: string, hint: string): UserError {
  return new UserError('TRACE_INVALID', `trace: ${message}`, { hint });
}
