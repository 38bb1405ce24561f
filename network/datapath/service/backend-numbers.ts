/**
 * With session affinity, a client of a load-balanced service keeps its backend, but only while that backend takes new
 * connections. The BPF programs need a quick test for that. So this file gives each backend a number from 1 to 65,535,
 * which the programs remember for the client, and keeps the number in a BPF map only while the backend takes new
 * connections. The numbers survive a restart of the agent.
 *
 * That map, `backend`, has two kinds of keys:
 * - `{ service: 0, slot: N }` exists while backend number N takes new connections. This file writes these.
 * - `{ service: ID, slot: I }` is position I in a "set", the list of backends from which a new connection gets one.
 *   balancer.ts writes these.
 *
 * A `key` parameter identifies one port of a service, such as "shop/web:80/tcp".
 */
import { UserError } from '../../../base/core/index.ts';
import { ServiceFlag } from '../../../bpf/index.ts';
import type { Maps, ServiceKey } from '../../../bpf/index.ts';

interface Target {
  address: string;
  port: number;
}

/**
 * @limit services | backends of all services together; each address of a backend counts once for each port of its
 * service, and once more for ping | A change that adds a backend is refused (BACKENDS_EXHAUSTED).
 */
const LAST_NUMBER = 65_535;

/** Whether an entry of the service map with these flags belongs to a service, and not to a container's published port. */
export function isBalanced(flags: number): boolean {
  return (flags & ServiceFlag.SERVICE_BALANCED) !== 0;
}

export function targetName({ address, port }: Target): string {
  return `${address} ${port}`;
}

export class BackendNumbers {
  readonly #maps: Pick<Maps, 'service' | 'backend'>;
  /** The numbers by the key of the service's port, and then by backend. */
  readonly #byKey = new Map<string, Map<string, number>>();
  readonly #used = new Set<number>();
  readonly #active = new Set<number>();
  /** The highest id of a backend set that was in the map when this process started. */
  readonly lastSet: number;
  #next = 1;

  constructor(maps: Pick<Maps, 'service' | 'backend'>) {
    this.#maps = maps;
    let last = 0;
    for (const [{ service }, { number }] of maps.backend.entries()) {
      last = Math.max(last, service);
      this.#used.add(number);
    }
    this.lastSet = last;
  }

  /** Continues with the numbers that an earlier process used for these frontends. */
  adopt(key: string, frontends: readonly ServiceKey[]): void {
    const { service, backend } = this.#maps;
    const numbers = new Map<string, number>();
    for (const frontend of frontends) {
      const { id = 0, slots = 0, flags = 0 } = service.get(frontend) ?? {};
      for (let position = 0; isBalanced(flags) && position < slots; position++) {
        const found = backend.get({ service: id, slot: position });
        if (found !== undefined) numbers.set(targetName(found), found.number);
      }
    }
    this.#byKey.set(key, numbers);
  }

  /** Returns the number of a backend, and allocates one if it has none. Throws UserError BACKENDS_EXHAUSTED. */
  of(key: string, target: Target): number {
    const numbers = this.#byKey.get(key) ?? new Map<string, number>();
    this.#byKey.set(key, numbers);
    const name = targetName(target);
    const number = numbers.get(name) ?? this.#allocate();
    numbers.set(name, number);
    return number;
  }

  /** Marks these backends as taking new connections, and releases the numbers of all others of the port. */
  activate(key: string, targets: readonly Target[]): void {
    const wanted = new Map(targets.map((target) => [targetName(target), target]));
    const numbers = this.#byKey.get(key) ?? new Map<string, number>();
    const added = [...wanted].flatMap(([name, { address, port }]) => {
      const number = numbers.get(name);
      if (number === undefined || this.#active.has(number)) return [];
      this.#active.add(number);
      return [
        [
          { service: 0, slot: number },
          { address, port, number },
        ] as const,
      ];
    });
    this.#maps.backend.setAll(added);
    this.#releaseNumbers([...numbers].filter(([name]) => !wanted.has(name)).map(([, number]) => number));
    for (const name of numbers.keys()) if (!wanted.has(name)) numbers.delete(name);
  }

  release(key: string): void {
    this.#releaseNumbers([...(this.#byKey.get(key)?.values() ?? [])]);
    this.#byKey.delete(key);
  }

  /** Deletes everything in the map that belongs neither to these sets nor to an active backend. */
  sweep(sets: ReadonlySet<number>): void {
    const { backend } = this.#maps;
    const leaked = [...backend.entries()].filter(([{ service, slot }]) =>
      service === 0 ? !this.#active.has(slot) : !sets.has(service),
    );
    backend.deleteAll(leaked.map(([key]) => key));
    this.#used.clear();
    for (const numbers of this.#byKey.values()) for (const number of numbers.values()) this.#used.add(number);
  }

  #releaseNumbers(numbers: readonly number[]): void {
    this.#maps.backend.deleteAll(numbers.map((number) => ({ service: 0, slot: number })));
    for (const number of numbers) {
      this.#active.delete(number);
      this.#used.delete(number);
    }
  }

  /**
   * Allocates an unused number. The numbers of removed backends are used again as late as possible, because old
   * connections still have them.
   * @error BACKENDS_EXHAUSTED A port of a service cannot get another backend, because all services of this host
   * together already have 65,535. A backend counts once for each port of its service: see [the
   * limits](limits.md#services). The port that was to change keeps the backends that it had. Remove services, ports or
   * backends.
   */
  #allocate(): number {
    while (this.#used.size < LAST_NUMBER) {
      const number = this.#next;
      this.#next = (this.#next % LAST_NUMBER) + 1;
      if (this.#used.has(number)) continue;
      this.#used.add(number);
      return number;
    }
    throw new UserError(
      'BACKENDS_EXHAUSTED',
      `the ports of all services have ${LAST_NUMBER} backends already`,
      {
        hint: 'remove services, ports or backends',
      },
    );
  }
}
