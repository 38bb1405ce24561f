/**
 * The write path of weir's key-value store on a single host. Each write must be on disk before it is acknowledged, and
 * a sync takes far longer than the rest of a write. So the requests that arrive during one sync form a group: they are
 * evaluated in order, and their changes are written with one sync (group commit). The changes become visible in memory
 * only after that. If the sync fails, all requests of the group are rejected.
 */
import type { State, Stored } from './snapshot.ts';
import type { Transaction } from './journal.ts';

/** Reads a key, including the changes of earlier requests in the same group. */
export type View = (key: string) => Stored | undefined;

/** A write without its revision; undefined deletes the key. */
export type Write = [key: string, content: { json: string; leaseId?: string } | undefined];

/**
 * Computes the writes and the result of a request. `revision` is the one that its writes get, if it has any. If it throws,
 * only this request is rejected.
 */
export type Decide<T> = (view: View, revision: number) => { writes: Write[]; result: T };

interface Request {
  decide: Decide<unknown>;
  resolve(result: unknown): void;
  reject(error: unknown): void;
}

export interface GroupTarget {
  readonly state: State;
  /** Makes the transactions durable. */
  persist(transactions: Transaction[]): Promise<void>;
  /** Called after the transactions were applied to `state`. */
  committed(transactions: Transaction[]): Promise<void>;
}

export class GroupCommit {
  readonly #target: GroupTarget;
  #waiting: Request[] = [];
  readonly #tasks: (() => Promise<void>)[] = [];
  #running: Promise<void> | undefined;

  constructor(target: GroupTarget) {
    this.#target = target;
  }

  submit<T>(decide: Decide<T>): Promise<T> {
    return new Promise<T>((resolve, reject) => {
      this.#waiting.push({ decide, resolve: (result) => resolve(result as T), reject });
      this.#running ??= this.#run();
    });
  }

  /** Runs a task between two groups, while nothing else writes. */
  between(task: () => Promise<void>): Promise<void> {
    return new Promise((resolve, reject) => {
      this.#tasks.push(() => task().then(resolve, reject));
      this.#running ??= this.#run();
    });
  }

  /** Resolves when no request is waiting. */
  async idle(): Promise<void> {
    await this.#running;
  }

  async #run(): Promise<void> {
    await Promise.resolve(); // lets requests of the same event loop turn join the first group
    while (this.#tasks.length + this.#waiting.length > 0)
      await (this.#tasks.shift()?.() ?? this.#commit(this.#waiting.splice(0)));
    this.#running = undefined;
  }

  async #commit(requests: Request[]): Promise<void> {
    const { transactions, replies } = decideAll(this.#target.state, requests);
    try {
      if (transactions.length > 0) await this.#target.persist(transactions);
    } catch (error) {
      for (const request of requests) request.reject(error);
      return;
    }
    for (const { revision, writes } of transactions) {
      for (const [key, stored] of writes) {
        if (stored === undefined) this.#target.state.entries.delete(key);
        else this.#target.state.entries.set(key, stored);
      }
      this.#target.state.revision = revision;
    }
    for (const reply of replies) reply();
    if (transactions.length > 0) await this.#target.committed(transactions);
  }
}

/** Runs the requests in order, without changing `state`. The `replies` are to be called when the writes are durable. */
function decideAll(
  state: State,
  requests: Request[],
): { transactions: Transaction[]; replies: (() => void)[] } {
  const changed = new Map<string, Stored | undefined>();
  const view: View = (key) => (changed.has(key) ? changed.get(key) : state.entries.get(key));
  const transactions: Transaction[] = [];
  const replies: (() => void)[] = [];
  for (const request of requests) {
    const revision = state.revision + transactions.length + 1;
    try {
      const { writes, result } = request.decide(view, revision);
      const stored = writes.map(([key, content]): Transaction['writes'][number] => [
        key,
        content && { ...content, revision },
      ]);
      for (const [key, value] of stored) changed.set(key, value);
      if (stored.length > 0) transactions.push({ revision, writes: stored });
      replies.push(() => request.resolve(result));
    } catch (error) {
      replies.push(() => request.reject(error));
    }
  }
  return { transactions, replies };
}
