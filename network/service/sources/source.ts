/**
 * This file has the common interface of the three sources that can declare a service: labels of containers
 * (`LabelSource`), `weir service create` (`DefinitionSource`) and Docker Swarm (`SwarmSource`). Several can declare the
 * same service, which then has the ports and backends of all of them.
 */
import type { Member, PortProtocol } from '../contract.ts';
import type { FloatingPort } from './floating-port.ts';

/** What declares a port of a service: one of the three sources, or another cluster (`mesh`). */
export type Origin = 'labels' | 'command' | 'swarm' | 'mesh';

/** A service is unique by its name on a Docker network. */
export interface ServiceRef {
  networkId: string;
  name: string;
}

export interface DeclaredBackend {
  /** The backend's addresses, at most one per family. */
  addresses: readonly string[];
  /** The backend's port; 0 means the port that the client uses. */
  port: number;
  /** The backend's share of new connections, from 0 to 100. */
  weight: number;
  /** The key of its state in `BackendStates`. */
  stateKey: string;
  /** The container. It is missing for fixed backends. */
  member?: Member;
}

export interface DeclaredPort {
  port: number;
  protocol: PortProtocol;
  /** Ports of the host that lead to this port. */
  publish: readonly number[];
  /** Ports on single addresses, such as a floating address that moves between hosts, that lead to this port. */
  floating?: readonly FloatingPort[];
  affinitySeconds: number;
  backends: readonly DeclaredBackend[];
}

export interface ServiceSource {
  readonly origin: Origin;
  /** Returns the ports that this source declares for a service; none if it does not declare the service. */
  portsOf(service: ServiceRef): DeclaredPort[];
  /** Returns the services for which a container declares ports or is selected as a backend. */
  servicesOf(member: Member): ServiceRef[];
}

export function serviceKey({ networkId, name }: ServiceRef): string {
  return `${networkId}/${name}`;
}

export function isSameService(a: ServiceRef, b: ServiceRef): boolean {
  return a.networkId === b.networkId && a.name === b.name;
}
