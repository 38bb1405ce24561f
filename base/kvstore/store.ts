/**
 * The interface of the key-value store in which weir keeps its state. It has two implementations: the embedded store,
 * in files on one host, and etcd, for what a cluster shares. `store-conformance.test-support.ts` tests an
 * implementation against this contract.
 */

/** An entry at the time of the read. `value` is a copy, and undefined if it is not readable. */
export interface Entry {
  key: string;
  value: unknown;
  /** Revision of the last write to this key. Every write increases the revision of the store. */
  revision: number;
}

export type Operation = { put: string; value: unknown } | { delete: string };

/**
 * Keys under a lease are deleted when it is revoked, or at most `ttlSeconds` after its process died. Renewed by the store.
 * During an outage they may be deleted too, and return with a new revision. So a lock needs `compareAndSwap` as well.
 */
export interface Lease {
  /** An ID that is unique among the leases of all hosts. */
  readonly id: string;
  revoke(): Promise<void>;
}

export type WatchEvent =
  | { type: 'put'; entry: Entry }
  | { type: 'delete'; key: string; revision: number }
  /** All current entries under the prefix. Keys that are not among them do not exist any more. */
  | { type: 'resync'; entries: Entry[]; revision: number };

export interface Watch {
  /** Ends the watch. No event is delivered after it returns. */
  close(): void;
}

/**
 * A durable map of JSON values with revisions. A write is durable and visible when it resolves. A rejected write has no
 * effect in the embedded store. In etcd, a write that got no answer may still take effect. Keys must not be empty, and
 * values must not be undefined.
 */
export interface Store {
  get(key: string): Promise<Entry | undefined>;
  /** Returns the revision of a key without reading its value; 0 if it does not exist. */
  revisionOf(key: string): Promise<number>;
  /** Returns the entries whose key starts with `prefix`, sorted by key. */
  list(prefix: string): Promise<Entry[]>;
  /** Writes a key and returns the revision. */
  put(key: string, value: unknown, options?: { lease?: Lease }): Promise<number>;
  /** Writes a new key. Returns false and writes nothing if the key exists. */
  create(key: string, value: unknown): Promise<boolean>;
  /** Writes a key if its revision is `revision`; 0 means that it does not exist. Otherwise returns false. */
  compareAndSwap(key: string, value: unknown, revision: number): Promise<boolean>;
  /** Deletes a key. Returns false if it does not exist. */
  delete(key: string): Promise<boolean>;
  /**
   * Applies all operations atomically, with one revision and one sync. Returns the revision. Each key may occur once. A
   * shared store takes at most 128 operations, and 1.5 MB.
   */
  apply(operations: Operation[]): Promise<number>;
  lease(ttlSeconds: number): Promise<Lease>;
  /**
   * Reports durable changes under `prefix` in the order of their revisions. Without `fromRevision` the first event is a
   * resync. With it, the watch starts with the changes after that revision, or a resync if they are too old.
   */
  watch(prefix: string, onEvent: (event: WatchEvent) => void, fromRevision?: number): Watch;
  /**
   * Whether a remote store is known to answer: its watches are connected, and the last request has not failed. That costs no
   * request, but a store that falls silent is noticed only after up to eight seconds.
   */
  readonly isConnected?: boolean;
  /** The time that a remote store has lately needed for a small request, for `distantTimeout`. */
  readonly roundTripMs?: number;
  /** Rejects if the store does not work. The embedded store tries a write if the last one has failed; etcd is read once. */
  probe(): Promise<void>;
  /** Waits for pending writes and closes the store. Later calls reject. */
  close(): Promise<void>;
}
