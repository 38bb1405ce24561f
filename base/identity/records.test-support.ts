import { HostError } from '../core/index.ts';
import type { IdentityRecords } from './identity-allocator.ts';

export const HOUR = 3_600_000;

export class FakeClock {
  ms = 1_000_000;
  now(): number {
    return this.ms;
  }
}

/** A store that survives a restart of the allocator. Its writes are asynchronous and fail on demand. */
export class FakeRecords implements IdentityRecords {
  readonly disk = new Map<string, unknown>();
  failing = false;
  /** Whether a failing write still reaches the disk. */
  torn = false;
  writes = 0;

  list(prefix: string): Promise<{ key: string; value: unknown }[]> {
    const all = [...this.disk].filter(([key]) => key.startsWith(prefix));
    return Promise.resolve(all.map(([key, value]) => ({ key, value: structuredClone(value) })));
  }

  put(key: string, value: unknown): Promise<void> {
    this.writes++;
    return this.#change(() => this.disk.set(key, structuredClone(value)));
  }

  delete(key: string): Promise<void> {
    return this.#change(() => this.disk.delete(key));
  }

  async #change(change: () => void): Promise<void> {
    await new Promise((resolve) => setImmediate(resolve));
    if (!this.failing || this.torn) change();
    if (this.failing) throw new HostError('DISK', 'disk full');
  }
}
