/**
 * Writes the ports of Kubernetes Services to weir's BPF load balancer, and remembers what is in force, so that it can
 * remove what a Service no longer has. A port has "frontends": the addresses and port numbers on which clients reach
 * it, such as the ClusterIP or a node port. The balancer can refuse a frontend, for example one that is already in use.
 * The Service then stays reachable on its other frontends.
 */
import { UserError } from '../../../base/core/index.ts';
import type { BalancedPort, Balancer } from '../../../network/datapath/index.ts';
import { withoutDropped, writeFreeFrontends } from '../../../network/service/index.ts';

export class BalancerWriter {
  readonly #balancer: Pick<Balancer, 'set' | 'remove'>;
  /** The ports in force, by the key of their Service. */
  readonly #written = new Map<string, BalancedPort[]>();

  constructor(balancer: Pick<Balancer, 'set' | 'remove'>) {
    this.#balancer = balancer;
  }

  /** The ports in force, by the key of their Service. */
  get written(): ReadonlyMap<string, readonly BalancedPort[]> {
    return this.#written;
  }

  /**
   * Removes the frontends that a Service no longer wants. Call it for all changed Services before `write`, because a
   * frontend may move from one Service to another.
   */
  release(service: string, wanted: readonly BalancedPort[]): void {
    for (const port of this.#written.get(service) ?? []) {
      const next = wanted.find(({ key }) => key === port.key);
      if (next === undefined || !this.#dropFrontends(service, next, port)) this.#remove(service, port);
    }
  }

  /** Writes a Service's ports, and returns the errors of the balancer. A port that it refuses stays as it was. */
  write(service: string, wanted: readonly BalancedPort[]): unknown[] {
    return wanted.flatMap((port) => {
      try {
        this.#set(service, port);
        return [];
      } catch (error) {
        if (!(error instanceof UserError)) return [error];
        // A frontend was refused. Keep those in force, and add the others one by one.
        const inForce = this.#written.get(service)?.find(({ key }) => key === port.key);
        return writeFreeFrontends(port, inForce, (part) => this.#set(service, part));
      }
    });
  }

  /** Removes the frontends that are no longer wanted from a port. Returns false if that fails, so they are still open. */
  #dropFrontends(service: string, wanted: BalancedPort, inForce: BalancedPort): boolean {
    const narrowed = withoutDropped(wanted, inForce);
    try {
      if (narrowed !== undefined) this.#set(service, narrowed);
      return true;
    } catch {
      return false;
    }
  }

  #set(service: string, port: BalancedPort): void {
    this.#balancer.set(port);
    this.#written.set(service, [...this.#otherPorts(service, port), port]);
  }

  #remove(service: string, port: BalancedPort): void {
    this.#balancer.remove(port.key);
    const others = this.#otherPorts(service, port);
    if (others.length === 0) this.#written.delete(service);
    else this.#written.set(service, others);
  }

  #otherPorts(service: string, port: BalancedPort): BalancedPort[] {
    return (this.#written.get(service) ?? []).filter(({ key }) => key !== port.key);
  }
}
