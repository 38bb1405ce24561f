/**
 * Limits how fast passwords can be guessed. Each client has its own limit, which a stranger cannot use up. A second
 * limit holds for all clients together, against a guesser with many addresses. A client that has a login is exempt from
 * that one, so that such a guesser does not lock the owner out.
 */
import { type Clock, ipFamily, prefixAround, UserError } from '../../base/core/index.ts';

/** @limit web page | time for which a wrong password counts | It is forgotten. */
const WINDOW_MS = 600_000;
/** @limit web page | wrong passwords from one IPv4 address or IPv6 /64 | It cannot log in until the oldest is forgotten. */
const MAX_OF_CLIENT = 10;
/** @limit web page | wrong passwords from all addresses | Only addresses that have a login can log in. */
const MAX_OF_ALL = 100;

interface Attempt {
  source: string;
  at: number;
}

/** An IPv6 client can choose any address of its /64. */
function sourceOf(client: string): string {
  return ipFamily(client) === 6 ? prefixAround(client, 64).text : client;
}

export class Attempts {
  readonly #clock: Clock;
  #attempts: Attempt[] = [];

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /**
   * Counts an attempt as wrong before its password is checked, so that concurrent ones count too. Returns the function
   * that takes it back. `known` are the clients that have a login.
   * @error LOGIN_LIMITED The [web page](../guides/page.md) has got too many wrong passwords, from this address or from
   * all together. Existing logins still work. Wait, or run `weir ui password`, which resets the limits.
   */
  begin(client: string, known: readonly string[]): () => void {
    const attempt = { source: sourceOf(client), at: this.#clock.now() };
    this.#attempts = this.#attempts.filter(({ at }) => at > attempt.at - WINDOW_MS);
    const own = this.#attempts.filter(({ source }) => source === attempt.source);
    const isKnown = known.some((each) => sourceOf(each) === attempt.source);
    const blocking = own.at(-MAX_OF_CLIENT) ?? (isKnown ? undefined : this.#attempts.at(-MAX_OF_ALL));
    if (blocking !== undefined) {
      const minutes = Math.ceil((blocking.at + WINDOW_MS - attempt.at) / 60_000);
      throw new UserError('LOGIN_LIMITED', `too many wrong passwords: try again in ${minutes} min`);
    }
    this.#attempts.push(attempt);
    return () => {
      this.#attempts = this.#attempts.filter((each) => each !== attempt);
    };
  }

  clear(): void {
    this.#attempts = [];
  }
}
