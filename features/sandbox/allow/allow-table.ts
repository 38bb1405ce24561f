/** The allows of this host's running containers, in memory and in the store. */
import type { Records } from '../../../network/endpoint/index.ts';
import { ALLOW_LABEL } from '../../../policy/index.ts';

const PREFIX = 'allows/';

export interface Allow {
  /** One item of `weir.egress`. */
  rule: string;
  /** Milliseconds since 1970. */
  addedAt: number;
  expiresAt?: number;
}

/** It stays until its container ends, also without allows: another change of identity could reset connections. */
export interface AllowRecord {
  containerId: string;
  containerName: string;
  /** The container's network namespace, which is another one at each start. */
  sandbox: string;
  /** Whether connections from before the first allow share their rules on requests with other containers. */
  keepsFormer: boolean;
  allows: Allow[];
}

/** Returns the value of the identity label. */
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

  find(sandbox: string | undefined): AllowRecord | undefined {
    return this.#bySandbox.get(sandbox ?? '');
  }

  /** Returns what the record of a container means for its identity. */
  identityIn(sandbox: string): { label: string; keepsFormer: boolean } | undefined {
    const record = this.find(sandbox);
    return record && { label: `${ALLOW_LABEL}=${allowLabelValue(record)}`, keepsFormer: record.keepsFormer };
  }

  /** Does not store it. */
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
