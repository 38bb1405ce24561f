/**
 * Makes the services of Docker Swarm reachable on weir networks. Docker resolves the name of such a service to a
 * virtual address, and weir has to balance all ports of that address over the service's containers (tasks). This file
 * keeps the virtual addresses that Docker has reported, and presents each as a weir service.
 *
 * The backends are the tasks on weir networks: those on this host and, in a cluster, on others.
 */
import type { Member } from '../contract.ts';
import { declaredBackend } from './label-source.ts';
import type { Members } from '../members.ts';
import { type DeclaredPort, serviceKey, type ServiceRef, type ServiceSource } from './source.ts';

/** A service as Docker reports it. */
export interface VirtualService {
  name: string;
  /** The virtual addresses, at most one per family. There are none with `--endpoint-mode dnsrr`. */
  addresses: readonly string[];
  /** Docker's ids of the endpoints of its tasks. */
  endpoints: readonly string[];
}

/** Docker sets this label on the containers of tasks. */
export const SWARM_LABEL = 'com.docker.swarm.service.name';

export class SwarmSource implements ServiceSource {
  readonly origin = 'swarm';
  readonly #members: Members;
  readonly #addresses = new Map<string, readonly string[]>();
  /** Tasks whose service may have another virtual address than the known one, by Docker's endpoint id. */
  readonly #unreported = new Map<string, Member>();

  constructor(members: Members) {
    this.#members = members;
  }

  add(member: Member): void {
    if (member.labels[SWARM_LABEL] !== undefined && this.#members.find(member.key) === undefined)
      this.#unreported.set(member.key, member);
  }

  remove({ key }: Member): void {
    this.#unreported.delete(key);
  }

  /** Returns the tasks that Docker has not reported with their service yet. */
  unreported(): Member[] {
    return [...this.#unreported.values()];
  }

  setReported(endpoints: readonly string[]): void {
    for (const key of endpoints) this.#unreported.delete(key);
  }

  /** Sets the virtual addresses of a service. */
  set(service: ServiceRef, addresses: readonly string[]): void {
    if (addresses.length === 0) this.#addresses.delete(serviceKey(service));
    else this.#addresses.set(serviceKey(service), addresses);
  }

  /** Returns undefined if the service has no virtual address. */
  addressesOf(service: ServiceRef): readonly string[] | undefined {
    return this.#addresses.get(serviceKey(service));
  }

  portsOf(service: ServiceRef): DeclaredPort[] {
    if (this.addressesOf(service) === undefined) return [];
    const tasks = this.#members
      .onNetwork(service.networkId)
      .filter(({ labels }) => labels[SWARM_LABEL] === service.name);
    if (tasks.length === 0) return [];
    // Port 0 stands for all ports: a task gets each connection on the port that the client has used.
    const backends = tasks.map((task) => declaredBackend(task, 0));
    return [{ port: 0, protocol: 'any', publish: [], affinitySeconds: 0, backends }];
  }

  servicesOf({ networkId, labels }: Member): ServiceRef[] {
    const name = labels[SWARM_LABEL];
    return name === undefined ? [] : [{ networkId, name }];
  }
}
