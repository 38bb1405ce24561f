/**
 * Assigns numbers to containers. The datapath uses them to recognize endpoints of the same container, which may use
 * each other's addresses. A number is never used for two containers, as long as the maps exist.
 */
interface Assignment {
  container: string;
  number: number;
}

export class ContainerNumbers {
  readonly #byEndpoint = new Map<string, Assignment>();
  #last: number;

  /** `highest` is the highest number in the maps. */
  constructor(highest = 0) {
    this.#last = highest;
  }

  /** Restores the number that an endpoint had before a restart. `assign` sets its container later. */
  adopt(endpoint: string, number: number): void {
    if (number !== 0) this.#byEndpoint.set(endpoint, { container: '', number });
  }

  /**
   * Returns the number of an endpoint's container. An endpoint whose container is unknown (empty) gets its own
   * number.
   */
  assign(endpoint: string, container: string): number {
    const known = this.#byEndpoint.get(endpoint);
    const number = this.#containerNumber(container) ?? this.#kept(known, container) ?? ++this.#last;
    this.#byEndpoint.set(endpoint, { container, number });
    return number;
  }

  release(endpoint: string): void {
    this.#byEndpoint.delete(endpoint);
  }

  #containerNumber(container: string): number | undefined {
    if (container === '') return undefined;
    for (const assignment of this.#byEndpoint.values())
      if (assignment.container === container) return assignment.number;
    return undefined;
  }

  /** Returns the endpoint's current number, unless another container has it. */
  #kept(known: Assignment | undefined, container: string): number | undefined {
    if (known === undefined) return undefined;
    const others = [...this.#byEndpoint.values()].filter(
      (assignment) => assignment !== known && assignment.number === known.number,
    );
    const isTaken = others.some((assignment) => container === '' || assignment.container !== '');
    return isTaken ? undefined : known.number;
  }
}
