/**
 * Remembers what `weir allow` has permitted to the running containers of this host. For example, after `weir allow
 * agent pypi.org:443`, the container `agent` may connect to that server until it stops. Each such added entry is called
 * an "allow". The table is in memory and in the agent's store, so that a restart of the agent does not take the allows
 * away. allows.ts puts them into force.
 *
 * Rules do not apply to containers but to identities. So this table also provides an additional label, which gives a
 * container with allows an identity of its own.
 */
import type { Records } from '../../../network/endpoint/index.ts';
import { ALLOW_LABEL } from '../../../policy/index.ts';

const PREFIX = 'allows/';

export interface Allow {
  /** One entry of `weir.egress`. */
  rule: string;
  /** Milliseconds since 1970. */
  addedAt: number;
  expiresAt?: number;
}

/**
 * The allows of one container. A container with a record has an identity of its own. The record stays until the
 * container ends, even if it has no allows left, because a return to the former identity could reset its connections.
 */
export interface AllowRecord {
  containerId: string;
  containerName: string;
  /** The container's network namespace, which is different at each start. */
  sandbox: string;
  /**
   * Set if the container shared its L7 rules (those on requests) with other containers at its first allow. Its
   * connections from before then keep the former identity, so L7 rules that are added later do not apply to them
   * (allows.ts).
   */
  keepsFormer: boolean;
  allows: Allow[];
}

/** Returns the value of the label that gives a container with allows its own identity. */
export function allowLabelValue({ containerId }: Pick<AllowRecord, 'containerId'>): string {
  return containerId.slice(0, 12);
}

export function isExpired({ expiresAt = Infinity }: Allow): boolean {
  return expiresAt <= Date.now();
}

export class AllowTable {
  readonly #records: Records;
  readonly #bySandbox = new Map<string, AllowRecord>();

  constructor(records: Records) {
    this.#records = records;
  }

  async load(): Promise<void> {
    for (const { value } of await this.#records.list(PREFIX)) this.add(value as AllowRecord);
  }

  all(): AllowRecord[] {
    return [...this.#bySandbox.values()];
  }

  /** Returns the record for a network namespace, which Docker calls a sandbox. */
  find(sandbox: string | undefined): AllowRecord | undefined {
    return this.#bySandbox.get(sandbox ?? '');
  }

  /** Returns the additional identity label of the container in a network namespace, or undefined if it has no record. */
  identityIn(sandbox: string): { label: string; keepsFormer: boolean } | undefined {
    const record = this.find(sandbox);
    return record && { label: `${ALLOW_LABEL}=${allowLabelValue(record)}`, keepsFormer: record.keepsFormer };
  }

  /** Adds a record in memory only. `persist` stores it. */
  add(record: AllowRecord): void {
    this.#bySandbox.set(record.sandbox, record);
  }

  async persist(record: AllowRecord): Promise<void> {
    await this.#records.put(PREFIX + record.containerId, structuredClone(record));
  }

  async forget(record: AllowRecord): Promise<void> {
    await this.#records.delete(PREFIX + record.containerId);
    this.#bySandbox.delete(record.sandbox);
  }
}
