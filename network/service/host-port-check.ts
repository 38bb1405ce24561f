/**
 * Refuses to publish a service (a load balancer in front of containers) on a port of the host that another service has.
 * The check runs when a container with `weir.publish` starts, and for `weir service create --publish`, so that a
 * conflict is an error for the user instead of a port that does not work.
 *
 * The check can also change something: if the other service has the port only because containers of other hosts ask for
 * it, that service loses the port on this host. `known` has the stored services.
 */
import { UserError } from '../../base/core/index.ts';
import type { Networks } from './contract.ts';
import type { KnownServices } from './known-services.ts';
import type { Members } from './members.ts';
import { portKey, serviceInPortKey, type ServicePort } from './service-port.ts';
import type { ServiceWriter } from './service-writer.ts';
import type { ServiceRef } from './sources/source.ts';

export interface HostPortCheckOptions {
  known: Pick<KnownServices, 'find'>;
  members: Pick<Members, 'ofContainer'>;
  networks: Pick<Networks, 'find'>;
  writer: Pick<ServiceWriter, 'ownerOf' | 'release' | 'textOf'>;
}

export class HostPortCheck {
  readonly #options: HostPortCheckOptions;

  constructor(options: HostPortCheckOptions) {
    this.#options = options;
  }

  /** Throws UserError PORT_IN_USE if another service has one of the host ports in `ports`, and keeps it. */
  require(service: ServiceRef, ports: readonly ServicePort[]): void {
    for (const port of ports) {
      for (const hostPort of port.publish) {
        // This frees the port only if its service has it for containers of other hosts alone.
        this.#options.writer.release(hostPort, port.protocol);
        const key = this.#options.writer.ownerOf(hostPort, port.protocol);
        if (key === undefined || key === portKey(service, port)) continue;
        const owner = this.#options.known.find(serviceInPortKey(key));
        if (owner === undefined || this.#isSameOnOtherNetwork(service, port, owner)) continue;
        throw new UserError(
          'PORT_IN_USE',
          `port ${hostPort}/${port.protocol} is published for ${this.#options.writer.textOf(key)} already`,
        );
      }
    }
  }

  /**
   * Whether `owner`, the service that already has the host port, is the same service on another network of one of its
   * containers. That is no conflict: a container on two networks declares its services on both, and the host port leads
   * to the service on the network that was joined first.
   *
   * Another replica may have joined the owner's network first. So it is enough that a container is configured for that
   * network, even if it has not joined yet.
   */
  #isSameOnOtherNetwork({ networkId, name }: ServiceRef, port: ServicePort, owner: ServiceRef): boolean {
    // On the same network, the owner is another port of the service, or another service.
    if (owner.networkId === networkId || owner.name !== name) return false;
    const { members, networks } = this.#options;
    const network = networks.find(owner.networkId)?.name ?? '';
    return port.backends.some(
      ({ member }) =>
        member !== undefined &&
        (member.networks?.includes(network) === true ||
          members.ofContainer(member.containerId).some((other) => other.networkId === owner.networkId)),
    );
  }
}
