/** Writes the ports of Services to the balancer. A frontend that is refused leaves the others in force. */
import { UserError } from '../../../base/core/index.ts';
import type { BalancedPort, Balancer, PublicPort } from '../../../network/datapath/index.ts';

export class PortWriter {
  readonly #balancer: Pick<Balancer, 'set' | 'remove'>;
  /** By the key of their Service. */
  readonly #written = new Map<string, BalancedPort[]>();

  constructor(balancer: Pick<Balancer, 'set' | 'remove'>) {
    this.#balancer = balancer;
  }

  /** The ports in force, by the key of their Service. */
  get written(): ReadonlyMap<string, readonly BalancedPort[]> {
    return this.#written;
  }

  /**
   * Removes the frontends that a Service no longer wants. Call it for all changed Services before `write`, because one may
   * get what another one had.
   */
  release(service: string, wanted: readonly BalancedPort[]): void {
    for (const port of this.#written.get(service) ?? []) {
      const next = wanted.find(({ key }) => key === port.key);
      if (next === undefined) this.#remove(service, port);
      else if (lacking(next, port).length > 0) this.#narrow(service, withOnly(next, idsOf(port)));
    }
  }

  /** Returns the errors of the balancer. A port that it refuses stays as it was. */
  write(service: string, wanted: readonly BalancedPort[]): unknown[] {
    return wanted.flatMap((port) => {
      const errors = this.#attempt(service, port);
      return errors[0] instanceof UserError ? this.#writeFreeParts(service, port) : errors;
    });
  }

  /** What cannot be narrowed must not stay as open as it is. */
  #narrow(service: string, port: BalancedPort): void {
    if (this.#attempt(service, port).length > 0) this.#remove(service, port);
  }

  #writeFreeParts(service: string, port: BalancedPort): unknown[] {
    const inForce = (): string[] => idsOf(this.#written.get(service)?.find(({ key }) => key === port.key));
    const errors = this.#attempt(service, withOnly(port, inForce()));
    if (errors.length > 0) return errors;
    const missing = lacking(withOnly(port, inForce()), port);
    return missing.flatMap((id) => this.#attempt(service, withOnly(port, [...inForce(), id])));
  }

  #attempt(service: string, port: BalancedPort): unknown[] {
    try {
      this.#balancer.set(port);
    } catch (error) {
      return [error];
    }
    this.#written.set(service, [...this.#others(service, port), port]);
    return [];
  }

  #remove(service: string, port: BalancedPort): void {
    this.#balancer.remove(port.key);
    const others = this.#others(service, port);
    if (others.length === 0) this.#written.delete(service);
    else this.#written.set(service, others);
  }

  #others(service: string, port: BalancedPort): BalancedPort[] {
    return (this.#written.get(service) ?? []).filter(({ key }) => key !== port.key);
  }
}

const LISTS = ['external', 'floating'] as const;

function idOf(list: string, { address, port, sourceRanges }: PublicPort): string {
  return `${list} ${address} ${port} ${sourceRanges?.join()}`;
}

/** Returns a text for each frontend. */
function idsOf(port: BalancedPort | undefined): string[] {
  if (port === undefined) return [];
  const others = LISTS.flatMap((list) => (port[list] ?? []).map((each) => idOf(list, each)));
  return [...port.addresses, ...port.hostPorts.map(String), ...others];
}

/** Returns the frontends of `other` that `port` does not have. */
function lacking(port: BalancedPort, other: BalancedPort): string[] {
  const own = idsOf(port);
  return idsOf(other).filter((id) => !own.includes(id));
}

function withOnly(port: BalancedPort, ids: readonly string[]): BalancedPort {
  const narrowed = {
    ...port,
    addresses: port.addresses.filter((address) => ids.includes(address)),
    hostPorts: port.hostPorts.filter((hostPort) => ids.includes(String(hostPort))),
  };
  for (const list of LISTS) {
    const frontends = port[list];
    if (frontends !== undefined) narrowed[list] = frontends.filter((each) => ids.includes(idOf(list, each)));
  }
  return narrowed;
}
