/**
 * Keeps one client from using up a resource of weir's Kafka proxy, which all containers share. A quota has a limit for
 * each client, named by its address, and one for all clients together. The proxy has quotas for connections, and for
 * the bytes of the large Kafka messages that it holds in memory.
 */
export class Quota {
  readonly #perClient: number;
  readonly #used = new Map<string, number>();
  #free: number;
  #waiting: { client: string; amount: number; settle(isTaken: boolean): void }[] = [];

  constructor(perClient: number, total: number) {
    this.#perClient = perClient;
    this.#free = total;
  }

  /** Takes an amount if it is available. */
  take(client: string, amount: number): boolean {
    const used = (this.#used.get(client) ?? 0) + amount;
    if (used > this.#perClient || amount > this.#free) return false;
    this.#used.set(client, used);
    this.#free -= amount;
    return true;
  }

  /** Waits for an amount and takes it. Resolves to false if the signal aborts before. */
  wait(client: string, amount: number, signal: AbortSignal): Promise<boolean> {
    if (signal.aborted) return Promise.resolve(false);
    if (this.take(client, amount)) return Promise.resolve(true);
    return new Promise((resolve) => {
      const abort = (): void => settle(false);
      const settle = (isTaken: boolean): void => {
        this.#waiting = this.#waiting.filter((one) => one.settle !== settle);
        signal.removeEventListener('abort', abort);
        resolve(isTaken);
      };
      signal.addEventListener('abort', abort);
      this.#waiting.push({ client, amount, settle });
    });
  }

  /** Gives an amount back, and serves the waiting callers whose amounts now fit. */
  release(client: string, amount: number): void {
    const used = this.#used.get(client)! - amount;
    if (used === 0) this.#used.delete(client);
    else this.#used.set(client, used);
    this.#free += amount;
    for (const one of this.#waiting) if (this.take(one.client, one.amount)) one.settle(true);
  }
}
