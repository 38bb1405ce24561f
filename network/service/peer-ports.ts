/**
 * Lets a service (a load balancer) fail over to another cluster. In a mesh, the peers report the ports and the backend
 * containers of their services, and this file keeps these in memory. A service uses such backends while it has no
 * healthy one in this cluster.
 *
 * They are kept apart from what this cluster's labels and commands declare, and do not count as such a declaration.
 */
import { isDeepStrictEqual } from 'node:util';
import type { BackendState } from './backend-states.ts';
import type { Protocol } from './contract.ts';
import type { KnownPort } from './known-services.ts';
import { serviceKey, type ServiceRef } from './sources/source.ts';

/** An address of a container in another cluster. */
export interface PeerBackend {
  cluster: string;
  node: string;
  container: string;
  address: string;
  port: number;
  state: BackendState;
}

export interface PeerPort {
  port: number;
  protocol: Protocol;
  backends: readonly PeerBackend[];
}

export function isSamePort(a: KnownPort, b: KnownPort): boolean {
  return a.port === b.port && a.protocol === b.protocol;
}

export class PeerPorts {
  /** The ports by service, and then by cluster. */
  readonly #ports = new Map<string, Map<string, readonly PeerPort[]>>();

  /** Replaces the ports that a cluster has for a service. Returns whether they have changed. */
  set(service: ServiceRef, cluster: string, ports: readonly PeerPort[]): boolean {
    const key = serviceKey(service);
    const clusters = this.#ports.get(key) ?? new Map<string, readonly PeerPort[]>();
    if (isDeepStrictEqual(clusters.get(cluster) ?? [], ports)) return false;
    if (ports.length > 0) clusters.set(cluster, ports);
    else clusters.delete(cluster);
    if (clusters.size > 0) this.#ports.set(key, clusters);
    else this.#ports.delete(key);
    return true;
  }

  /** Returns the clusters that have a service. */
  clustersOf(service: ServiceRef): string[] {
    return [...(this.#ports.get(serviceKey(service))?.keys() ?? [])];
  }

  /** Returns each port once. */
  portsOf(service: ServiceRef): KnownPort[] {
    const all = this.#of(service).map(({ port, protocol }) => ({ port, protocol }));
    return [...new Map(all.map((each) => [`${each.port}/${each.protocol}`, each])).values()];
  }

  has(service: ServiceRef, port: KnownPort): boolean {
    return this.#of(service).some((each) => isSamePort(each, port));
  }

  backendsOf(service: ServiceRef, port: KnownPort): PeerBackend[] {
    return this.#of(service).flatMap((each) => (isSamePort(each, port) ? each.backends : []));
  }

  #of(service: ServiceRef): PeerPort[] {
    return [...(this.#ports.get(serviceKey(service))?.values() ?? [])].flat();
  }
}
