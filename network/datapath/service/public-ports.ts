/**
 * Refuses a port of a load-balanced service if another service or a container already has it on the same address.
 * Otherwise one would overwrite the other's entry in the BPF map, and take its clients.
 *
 * For an ordinary port of the host, the agent binds a socket, and the kernel reports a conflict. That does not cover
 * floating addresses, which move between hosts, or the external addresses of Kubernetes Services: no socket is bound to
 * them. So this file records which service has each of their ports.
 */
import { UserError } from '../../../base/core/index.ts';
import type { Maps, ServiceKey } from '../../../bpf/index.ts';
import { isBalanced } from './backend-numbers.ts';
import type { BalancedPort } from './balanced-port.ts';
import type { PortFrontend } from './port-frontends.ts';
import { isWildcard } from './port-table.ts';
import { serviceKeyText } from './relayed-backends.ts';

export interface PublicPortOptions {
  map: Maps['service'];
  /** Whether an address is that of a service, or belongs to a network of weir. */
  isInternal: (address: string) => boolean;
}

/**
 * Whether a frontend is tracked here. The others cannot conflict: they have the service's own address, or a socket
 * reserves them.
 */
function isPublic({ kind, key }: PortFrontend): boolean {
  return kind === 'floating' || kind === 'external' || (kind === 'host' && !isWildcard(key.address));
}

export class PublicPorts {
  readonly #options: PublicPortOptions;
  /** The owner of each frontend, by `serviceKeyText`. `owner` is the key of the service's port. */
  readonly #owners = new Map<string, { owner: string; kind: PortFrontend['kind'] }>();

  constructor(options: PublicPortOptions) {
    this.#options = options;
  }

  isExternal(key: ServiceKey): boolean {
    return this.#owners.get(serviceKeyText(key))?.kind === 'external';
  }

  /** Throws UserError PORT_IN_USE if one of these frontends is taken, or is not allowed for the port. */
  requireFree({ key: owner, protocol }: BalancedPort, portFrontends: readonly PortFrontend[]): void {
    const { map, isInternal } = this.#options;
    for (const { key, kind } of portFrontends) {
      const refuse = (reason: string): never => {
        throw new UserError('PORT_IN_USE', `port ${key.port}/${protocol} of ${key.address} ${reason}`);
      };
      const other = this.#owners.get(serviceKeyText(key));
      // Between two ports on the host's own addresses, the bound sockets detect the conflict.
      const hasSockets = kind === 'host' && other?.kind === 'host';
      if (other !== undefined && other.owner !== owner && !hasSockets) refuse('is in use by another service');
      if (kind !== 'external') continue;
      if (isInternal(key.address)) refuse('cannot be external: the address is for containers or services');
      const present = map.get(key);
      if (present !== undefined && !isBalanced(present.flags)) refuse('is published by a container');
    }
  }

  /** Records the new frontends of the service's port with the key `owner`, and forgets its former ones. */
  replace(owner: string, before: readonly PortFrontend[], now: readonly PortFrontend[]): void {
    for (const { key } of before.filter(isPublic)) this.#owners.delete(serviceKeyText(key));
    for (const { key, kind } of now.filter(isPublic)) this.#owners.set(serviceKeyText(key), { owner, kind });
  }
}
