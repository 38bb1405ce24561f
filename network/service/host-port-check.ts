/**
 * Checks that no other service has the host ports on which a service is to be published. It runs when a container with
 * `weir.publish` starts, and for `weir service create --publish`, so that a conflict is an error for the user instead
 * of a port that does not work.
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

  /**
   * Throws UserError PORT_IN_USE if another service has one of the host ports. If only containers of other hosts
   * declare that other service, it loses the port on this host instead.
   */
  require(service: ServiceRef, ports: readonly ServicePort[]): void {
    for (const port of ports) {
      for (const hostPort of port.publish) {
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
   * Whether the service that already has the host port is the same service on another network. A container on two
   * networks declares its services on both, which is no conflict. The host port leads to the service on the network
   * that was joined first. It may have been another replica that joined it, so a network also counts if this container
   * is configured for it but has not joined it yet.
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
