/**
 * Tells the services (../service/) when a container joins or leaves a network. A container becomes a backend of each
 * service that its labels declare, and of each service whose `--selector` matches it.
 */
import type { Log } from '../../base/core/index.ts';
import type { Membership } from './contract.ts';
import { endpointAddresses } from './endpoint.ts';
import type { Endpoint } from './endpoint.ts';

export interface ServiceMembershipOptions {
  /** The receiver of joins and leaves. It is undefined if there are no services. */
  membership?: Membership;
  log: Log;
}

/**
 * Wraps `services` so that Compose's hooks and the containers of `docker compose run` join without labels. They have
 * the labels of their Compose service, but must not become backends, and without labels no selector matches them.
 * Containers on Docker's own bridges do not join at all.
 */
export function withoutTasks(services: Membership): Membership {
  return {
    join: async (member) => {
      if (!member.isBridged) await services.join(member.isTask === true ? { ...member, labels: {} } : member);
    },
    leave: (key) => services.leave(key),
  };
}

export class ServiceMembership {
  readonly #options: ServiceMembershipOptions;

  constructor(options: ServiceMembershipOptions) {
    this.#options = options;
  }

  /**
   * Adds an endpoint's container to its services. Does nothing if the container is unknown. Rejects with UserError if
   * its labels are wrong.
   */
  async join({ key, networkId, container, port, ...addresses }: Endpoint): Promise<void> {
    if (container === undefined) return;
    const { id: containerId, name: containerName, labels, networks, ignoredLabels, imageRules } = container;
    if (ignoredLabels !== undefined)
      this.#options.log.warn('labels have no effect: the image has the same ones, or was removed', {
        container: containerName,
        labels: ignoredLabels.join(),
        hint: 'create the container again, with another spelling such as web:80/tcp for web:80',
      });
    await this.#options.membership?.join({
      key,
      networkId,
      containerId,
      containerName,
      labels,
      networks,
      addresses: endpointAddresses(addresses),
      ...(port && { isBridged: true }),
      ...(imageRules && { imageRules }),
      ...((container.hookOf !== undefined || container.isOneOff === true) && { isTask: true }),
    });
  }

  /** Removes an endpoint's container from its services. Idempotent. */
  async leave(key: string): Promise<void> {
    await this.#options.membership?.leave(key);
  }
}
