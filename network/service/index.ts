/**
 * Services: a stable address and name in front of containers that come and go. Decides which services exist, which
 * backends take new connections, and what the datapath balances. Uses neither Docker nor the kernel; see contract.ts.
 *
 * Guarantees: a service keeps its address while something declares it, and usually for a day after that. A rejected
 * change changes nothing. After a restart, the former services and backends are in force before a container can join.
 */
export type { BackendState } from './backend-states.ts';
export { ServiceCommands } from './commands.ts';
export type {
  Addresses,
  BalancedPort,
  Balancer,
  FloatingAddresses,
  FloatingService,
  Member,
  Names,
  Network,
  Networks,
  Records,
  ServiceName,
} from './contract.ts';
export { describeService } from './describe-service.ts';
export { findNetwork } from './find-network.ts';
export type { FloatingFrontend, FloatingPorts } from './floating-ports.ts';
export { floatingText, RANGE_NAME } from './sources/floating-port.ts';
export { checkBackends } from './health-check.ts';
export { type Declaration, declarationLabels } from './declarations.ts';
export type { PeerBackend, PeerPort } from './peer-ports.ts';
export { type LabelledPort, parseLabels } from './sources/labels.ts';
export { serviceKey, type ServiceRef } from './sources/source.ts';
export { type RegistryOptions, ServiceRegistry } from './registry.ts';
export type { VirtualService } from './sources/swarm-source.ts';
export type { Definition } from './sources/definition.ts';
export { type BackendView, type ServiceView, viewsOfLabels } from './view.ts';
export { servicesStatus } from './status.ts';
export { writeFreeFrontends, withoutDropped } from './frontends.ts';
