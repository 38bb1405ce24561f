/**
 * Records since when services are unused, so that they can be removed. Otherwise names that change with each deployment
 * would use up the subnet. The times are not stored; after a restart they begin with the start of the agent.
 */
import type { Clock } from '../../base/core/index.ts';
import type { KnownService } from './known-services.ts';
import { serviceKey, type ServiceRef } from './sources/source.ts';

const KEPT_MS = 24 * 60 * 60 * 1_000;

export class UnusedServices {
  readonly #clock: Clock;
  readonly #since = new Map<string, number>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Call it when the last container of a service has left. */
  add(service: ServiceRef): void {
    this.#since.set(serviceKey(service), this.#clock.now());
  }

  /** Returns those that nothing has declared for a day. `unused` are all services that nothing declares now. */
  expired(unused: readonly KnownService[]): KnownService[] {
    const keys = new Set(unused.map(serviceKey));
    for (const key of this.#since.keys()) if (!keys.has(key)) this.#since.delete(key);
    for (const service of unused) if (!this.#since.has(serviceKey(service))) this.add(service);
    return unused.filter((service) => this.#clock.now() - this.#unusedSince(service) >= KEPT_MS);
  }

  /** Returns the one that has been unused for the longest time. */
  oldest(unused: readonly KnownService[]): KnownService | undefined {
    return unused.toSorted((a, b) => this.#unusedSince(a) - this.#unusedSince(b))[0];
  }

  /** Services from before the start of the agent are the oldest. */
  #unusedSince(service: ServiceRef): number {
    return this.#since.get(serviceKey(service)) ?? 0;
  }
}
