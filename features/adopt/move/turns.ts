/**
 * A semaphore: lets a limited number of tasks run at the same time, in the order of their arrival. With many Compose
 * projects, `weir adopt` uses it to limit how many are down at once, and how many Compose processes it runs.
 */
export class Turns {
  readonly #waiting: (() => void)[] = [];
  #free: number;

  constructor(count: number) {
    this.#free = count;
  }

  async take<Result>(task: () => Promise<Result>): Promise<Result> {
    if (this.#free-- <= 0) await new Promise<void>((resolve) => this.#waiting.push(resolve));
    try {
      return await task();
    } finally {
      this.#free++;
      this.#waiting.shift()?.();
    }
  }
}
