/**
 * Writes the ports of services to the datapath if they have changed. A service's port can also be published on ports of
 * the host, and several services may ask for the same host port. This file gives it to the first one, its owner, and
 * passes it to the next when the owner releases it. It also records why a port could not be written, for `weir status`.
 *
 * A port key identifies one port of a service, such as "NETWORK-ID/web:80/tcp"; the service's key is the part before
 * the last colon. Ports in `floating` and `bound` are published on a single address. A port is "in force" if the
 * datapath has it now.
 */
import { describeError, HostError, type Log, UserError } from '../../base/core/index.ts';
import type { BalancedPort, Balancer } from './contract.ts';
import { writeFreeFrontends } from './frontends.ts';
import { serviceInPortKey } from './service-port.ts';
import { floatingText } from './sources/floating-port.ts';

/** Returns a frontend as text, such as "192.168.1.240:80". */
export function frontendId({ address, port }: { address: string; port: number }): string {
  return floatingText({ on: address, port });
}

/** Returns the published ports: numbers for those on all addresses of the host, and results of `frontendId`. */
function publishedIds({
  hostPorts,
  floating = [],
  bound = [],
}: Pick<BalancedPort, 'hostPorts' | 'floating' | 'bound'>): (number | string)[] {
  return [...hostPorts, ...[...floating, ...bound].map(frontendId)];
}

/** Returns a port with only some of its published ports. */
function withOnly(port: BalancedPort, ids: readonly (number | string)[]): BalancedPort {
  const { hostPorts, floating, bound } = port;
  return {
    ...port,
    hostPorts: hostPorts.filter((hostPort) => ids.includes(hostPort)),
    ...(floating && { floating: floating.filter((each) => ids.includes(frontendId(each))) }),
    ...(bound && { bound: bound.filter((each) => ids.includes(frontendId(each))) }),
  };
}

export interface PortWriterOptions {
  balancer: Balancer;
  log: Log;
}

export class PortWriter {
  readonly #options: PortWriterOptions;
  readonly #hostPorts = new HostPorts();
  /** The ports in the datapath, by service and by port key. */
  readonly #written = new Map<string, Map<string, BalancedPort>>();
  /** Why a port or some of its host ports are not in force, by port key. */
  readonly #refused = new Map<string, string[]>();

  /** Set while the agent starts. A full map then throws, because the agent can start again with a larger one. */
  isStarting = false;

  constructor(options: PortWriterOptions) {
    this.#options = options;
  }

  /** Returns the key of the service port that a host port leads to. */
  ownerOf(hostPort: number | string, protocol: BalancedPort['protocol']): string | undefined {
    return this.#hostPorts.ownerOf(hostPort, protocol);
  }

  /** Returns the host ports that lead to a service port now. */
  publishedOf(service: string, key: string): readonly number[] {
    return this.#written.get(service)?.get(key)?.hostPorts ?? [];
  }

  /** Returns a service port as it is in force. */
  writtenOf(key: string): BalancedPort | undefined {
    return this.#written.get(serviceInPortKey(key))?.get(key);
  }

  /** Returns why host ports are not in force, by port key. Writing the service again tries them again. */
  get refused(): ReadonlyMap<string, readonly string[]> {
    return this.#refused;
  }

  /**
   * Replaces all ports of a service. Returns the keys of other services that can now use a host port that they declare.
   *
   * With `isStrict`, it throws the errors of the datapath, such as UserError PORT_IN_USE. Otherwise it only logs them,
   * and a service whose host port is taken works without that port. For example, a process may have bound the port
   * while the agent was restarting, and that must not take the whole service down.
   */
  write(service: string, ports: readonly BalancedPort[], isStrict: boolean): Set<string> {
    const written = this.#written.get(service) ?? new Map<string, BalancedPort>();
    this.#written.set(service, written);
    const newOwners = new Set<string>();
    const claim = (
      port: Pick<BalancedPort, 'key' | 'hostPorts' | 'floating' | 'bound' | 'protocol'>,
    ): void => {
      for (const newOwner of this.#hostPorts.claim(port.key, publishedIds(port), port.protocol))
        newOwners.add(serviceInPortKey(newOwner));
    };
    const refused = [...this.#refused.keys()].filter((key) => serviceInPortKey(key) === service);
    for (const key of new Set([...written.keys(), ...refused])) {
      if (ports.some((port) => port.key === key)) continue;
      this.#options.balancer.remove(key);
      written.delete(key);
      this.#refused.delete(key);
      // An empty list releases the host ports of all protocols, so the protocol does not matter.
      claim({ key, hostPorts: [], protocol: 'tcp' });
    }
    for (const port of ports) {
      claim(port);
      const ownedIds = publishedIds(port).filter((id) => this.ownerOf(id, port.protocol) === port.key);
      this.#set(written, withOnly(port, ownedIds), isStrict);
    }
    if (written.size === 0) this.#written.delete(service);
    return newOwners;
  }

  #set(written: Map<string, BalancedPort>, port: BalancedPort, isStrict: boolean): void {
    if (JSON.stringify(written.get(port.key)) === JSON.stringify(port)) {
      this.#refused.delete(port.key);
      return;
    }
    try {
      this.#put(written, port);
      this.#refused.delete(port.key);
    } catch (error) {
      if (isStrict || (this.isStarting && isFull(error))) throw error;
      if (isTaken(error)) this.#setFreePorts(written, port);
      else this.#refuse(port, [describeError(error)]);
    }
  }

  /** Writes a port with its virtual addresses, and with those of its published ports that are free. */
  #setFreePorts(written: Map<string, BalancedPort>, port: BalancedPort): void {
    const inForce = { ...(written.get(port.key) ?? withOnly(port, [])), addresses: port.addresses };
    const errors = writeFreeFrontends(port, inForce, (part) => this.#put(written, part));
    this.#refuse(port, errors.map(describeError));
  }

  /** Records why a port is not in force, and logs each reason once. */
  #refuse({ key }: BalancedPort, reasons: string[]): void {
    const isNew = this.#refused.get(key)?.join() !== reasons.join();
    const reason = reasons.join(', ');
    if (isNew) this.#options.log.warn('a service is not completely in force', { service: key, reason });
    this.#refused.set(key, reasons);
  }

  #put(written: Map<string, BalancedPort>, port: BalancedPort): void {
    this.#options.balancer.set(port);
    written.set(port.key, port);
  }
}

function isFull(error: unknown): boolean {
  return error instanceof HostError && error.code === 'MAP_FULL';
}

function isTaken(error: unknown): boolean {
  return error instanceof UserError && ['PORT_IN_USE', 'HOST_ADDRESS_UNKNOWN'].includes(error.code);
}

/**
 * Ports of the host that services publish. If several services declare the same one, it belongs to the first until that
 * releases it. A port on one address is a text such as "192.168.1.240:80".
 */
export class HostPorts {
  /** Keys of the service ports that declare each host port, the owner first. */
  readonly #claims = new Map<string, string[]>();

  /** Returns the owner of a host port. */
  ownerOf(port: number | string, protocol: BalancedPort['protocol']): string | undefined {
    return this.#claims.get(`${port}/${protocol}`)?.[0];
  }

  /**
   * Sets the host ports that the service port `key` declares. Returns the keys of other service ports that now own one
   * of its former host ports.
   */
  claim(key: string, ports: readonly (number | string)[], protocol: BalancedPort['protocol']): string[] {
    const wanted = new Set(ports.map((port) => `${port}/${protocol}`));
    const newOwners: string[] = [];
    for (const [port, claims] of this.#claims) {
      if (wanted.has(port) || !claims.includes(key)) continue;
      const others = claims.filter((other) => other !== key);
      if (others.length === 0) this.#claims.delete(port);
      else this.#claims.set(port, others);
      if (claims[0] === key && others[0] !== undefined) newOwners.push(others[0]);
    }
    for (const port of wanted) {
      const claims = this.#claims.get(port) ?? [];
      if (!claims.includes(key)) this.#claims.set(port, [...claims, key]);
    }
    return newOwners;
  }
}
