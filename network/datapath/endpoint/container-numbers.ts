/**
 * The BPF programs drop a packet whose source address is not that of the interface that sends it. But a container on
 * two networks has two endpoints (an interface with its addresses), and may send from either address on either one. So
 * the programs must know which endpoints belong to the same container.
 *
 * This file gives each container a number, which is written into the map entries of all its endpoints. A number is
 * never used for two containers, as long as the maps exist. Endpoints and containers are given by their ids.
 */
import { Groups } from '../../../base/core/index.ts';

interface Assignment {
  container: string;
  number: number;
}

export class ContainerNumbers {
  readonly #byEndpoint = new Map<string, Assignment>();
  readonly #byContainer = new Groups<string, Assignment>();
  readonly #byNumber = new Groups<number, Assignment>();
  #last: number;

  /** `highest` is the highest number in the maps. */
  constructor(highest = 0) {
    this.#last = highest;
  }

  /**
   * Restores the number that the endpoint with this key had before a restart; 0 means none. `assign` sets its container
   * later.
   */
  adopt(endpoint: string, number: number): void {
    if (number !== 0) this.#set(endpoint, { container: '', number });
  }

  /**
   * Returns the number of an endpoint's container. An endpoint whose container is unknown (empty) gets its own
   * number.
   */
  assign(endpoint: string, container: string): number {
    const known = this.#byEndpoint.get(endpoint);
    const number = this.#containerNumber(container) ?? this.#reusableNumber(known, container) ?? ++this.#last;
    this.#set(endpoint, { container, number });
    return number;
  }

  release(endpoint: string): void {
    const known = this.#byEndpoint.get(endpoint);
    if (known === undefined) return;
    this.#byEndpoint.delete(endpoint);
    this.#byContainer.delete(known.container, known);
    this.#byNumber.delete(known.number, known);
  }

  #set(endpoint: string, assignment: Assignment): void {
    this.release(endpoint);
    this.#byEndpoint.set(endpoint, assignment);
    this.#byContainer.add(assignment.container, assignment);
    this.#byNumber.add(assignment.number, assignment);
  }

  #containerNumber(container: string): number | undefined {
    return container === '' ? undefined : this.#byContainer.get(container)[0]?.number;
  }

  /**
   * Returns the endpoint's current number, unless it might be shared with another container. Other endpoints with that
   * number are harmless only if `container` is known and their own container is still unknown, as after a restart.
   */
  #reusableNumber(known: Assignment | undefined, container: string): number | undefined {
    if (known === undefined) return undefined;
    const others = this.#byNumber.get(known.number).filter((assignment) => assignment !== known);
    const isTaken = others.some((assignment) => container === '' || assignment.container !== '');
    return isTaken ? undefined : known.number;
  }
}
