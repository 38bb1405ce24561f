/**
 * Finds the services (load balancers) that containers ask for with the labels `weir.service` and `weir.publish`. For
 * example, all containers of a network with `weir.service=web:80` become the backends of port 80 of the service `web`.
 * This file keeps the parsed labels of running containers, and returns them by service and by container.
 *
 * The `node` of a member is set if it runs on another host. `floating` has the ports that are published on a single
 * address instead of all addresses of the host.
 */
import type { Member } from '../contract.ts';
import { type LabelledPort, parseLabels } from './labels.ts';
import type { Members } from '../members.ts';
import {
  type DeclaredBackend,
  type DeclaredPort,
  serviceKey,
  type ServiceRef,
  type ServiceSource,
} from './source.ts';

const DEFAULT_WEIGHT = 1;

export class LabelSource implements ServiceSource {
  readonly origin = 'labels';
  /** Parsed labels by Docker's endpoint id, only of containers that declare a service. */
  readonly #ports = new Map<string, readonly LabelledPort[]>();
  /** Members that declare a service, by service. */
  readonly #declaring = new Map<string, Set<string>>();
  readonly #members: Members;

  constructor(members: Members) {
    this.#members = members;
  }

  /** Parses the labels of a member. Throws UserError SERVICE_INVALID, without a change. */
  add(member: Member): void {
    const ports = parseLabels(member.labels);
    this.remove(member);
    if (ports.length === 0) return;
    this.#ports.set(member.key, ports);
    for (const service of this.servicesOf(member)) {
      const key = serviceKey(service);
      this.#declaring.set(key, (this.#declaring.get(key) ?? new Set()).add(member.key));
    }
  }

  remove(member: Member): void {
    for (const service of this.servicesOf(member)) {
      const key = serviceKey(service);
      const declaring = this.#declaring.get(key);
      declaring?.delete(member.key);
      if (declaring?.size === 0) this.#declaring.delete(key);
    }
    this.#ports.delete(member.key);
  }

  servicesOf({ key, networkId }: Member): ServiceRef[] {
    const names = new Set((this.#ports.get(key) ?? []).map(({ name }) => name));
    return [...names].map((name) => ({ networkId, name }));
  }

  portsOf(service: ServiceRef): DeclaredPort[] {
    return [...(this.#declaring.get(serviceKey(service)) ?? [])].flatMap((key) => {
      const member = this.#members.find(key);
      const ports = (this.#ports.get(key) ?? []).filter(({ name }) => name === service.name);
      if (member === undefined) return [];
      return ports.map(({ port, protocol, publish, floating: own = [], targetPort }) => {
        const backends = [declaredBackend(member, targetPort)];
        const floating =
          member.node === undefined ? own : own.map((each) => ({ ...each, isRemote: true as const }));
        return { port, protocol, publish, floating, affinitySeconds: 0, backends };
      });
    });
  }
}

export function declaredBackend(member: Member, port: number): DeclaredBackend {
  const { addresses, containerId } = member;
  return { addresses, port, weight: DEFAULT_WEIGHT, stateKey: containerId, member };
}
