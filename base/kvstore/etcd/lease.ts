/**
 * A lease of etcd that survives outages. etcd deletes the keys under a lease when its owner stops renewing it, which
 * shows other hosts that this agent is gone. A lease also expires while etcd is unreachable. This class then gets a new
 * one, and writes its keys again.
 */
import { randomUUID } from 'node:crypto';
import type { IPutResponse, Lease as Granted, Namespace } from 'etcd3';
import { describeError } from '../../core/index.ts';
import type { KeyedLock, Log } from '../../core/index.ts';
import type { Lease } from '../store.ts';

const RETRY_MS = 1_000;

interface LeaseOptions {
  ttlSeconds: number;
  /** Keeps the order of the store's writes to one key. */
  writes: KeyedLock;
  log: Log;
  onRevoked: () => void;
}

export class EtcdLease implements Lease {
  /** A stable ID. It is not etcd's lease ID, which changes when the lease is granted again. */
  readonly id = randomUUID();
  readonly #keys: Namespace;
  readonly #options: LeaseOptions;
  /** The keys under the lease with their values as JSON, kept to write them again after an outage. */
  readonly #entries = new Map<string, string>();
  /** etcd's current lease, which is replaced after it was lost. */
  #granted: Granted;
  #retry: NodeJS.Timeout | undefined;
  #hasEnded = false;

  constructor(keys: Namespace, options: LeaseOptions) {
    this.#keys = keys;
    this.#options = options;
    this.#granted = this.#start();
  }

  async grant(): Promise<void> {
    await this.#granted.grant();
  }

  async put(key: string, json: string): Promise<IPutResponse> {
    const response = await this.#granted.put(key).value(json).exec();
    this.#entries.set(key, json);
    return response;
  }

  /** Stops writing a key again after outages, because it was deleted or has another lease. */
  forget(key: string): void {
    this.#entries.delete(key);
  }

  async revoke(): Promise<void> {
    this.#end();
    this.#options.onRevoked();
    await this.#granted.revoke();
  }

  /** Stops renewing the lease without revoking it, so that its keys stay until it expires. */
  release(): void {
    this.#end();
    this.#granted.release();
  }

  #end(): void {
    this.#hasEnded = true;
    clearTimeout(this.#retry);
  }

  #start(): Granted {
    const granted = this.#keys.lease(this.#options.ttlSeconds);
    granted.on('lost', () => this.#renewSoon());
    return granted;
  }

  /** Schedules one renewal. Each failed write reports the lost lease again, which must not postpone that renewal. */
  #renewSoon(): void {
    if (this.#hasEnded || this.#retry !== undefined) return;
    this.#retry = setTimeout(() => void this.#renew(), RETRY_MS).unref();
  }

  async #renew(): Promise<void> {
    this.#retry = undefined;
    this.#granted.removeAllListeners('lost').release();
    this.#granted = this.#start();
    try {
      for (const key of this.#entries.keys()) await this.#options.writes.run(key, () => this.#restore(key));
    } catch (error) {
      this.#options.log.debug('cannot renew a lease', { reason: describeError(error) });
      this.#renewSoon();
    }
  }

  /**
   * Writes a key again. It reads the value only under the key's lock, because an earlier write may have changed or
   * deleted it.
   */
  async #restore(key: string): Promise<void> {
    const json = this.#entries.get(key);
    if (json !== undefined) await this.put(key, json);
  }
}
