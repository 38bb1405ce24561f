/** Keeps results for as long as each round asks for them. */
export class Memo<Value> {
  readonly #entries = new Map<string, { value: Value; round: number }>();
  #round = 0;

  get(key: string, make: () => Value): Value {
    const entry = this.#entries.get(key) ?? { value: make(), round: -1 };
    if (entry.round < 0) this.#entries.set(key, entry);
    entry.round = this.#round;
    return entry.value;
  }

  nextRound(): void {
    for (const [key, { round }] of this.#entries) if (round < this.#round) this.#entries.delete(key);
    this.#round++;
  }
}
