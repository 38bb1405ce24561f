/**
 * Remembers which connections of containers have failed at an upstream proxy, so that users can see why. It runs in the
 * process that relays these connections (connector.ts), and keeps the failures until the agent, which may not be
 * running, fetches them.
 *
 * Each failure is reported once, and appears in `weir observe`. The latest failure for each name and port also stays in
 * the list `lasting`, which `weir status` shows, for five minutes or until a connection succeeds.
 */
import { monotonicClock } from '../../../base/core/index.ts';
import type { Failure, Report } from './control.ts';

const MAX_FAILURES = 1_000;
const MAX_LASTING = 20;
/** How long the status shows a failure. */
const LASTING_MS = 300_000;

export class Outcomes {
  #failures: Failure[] = [];
  #lost = 0;
  /** The failures that the status still shows, by name and port, the oldest first. */
  readonly #lasting = new Map<string, { failure: Failure; until: number }>();

  fail(failure: Failure): void {
    if (this.#failures.length < MAX_FAILURES) this.#failures.push(failure);
    else this.#lost++;
    const key = `${failure.name}:${failure.server.port}`;
    this.#lasting.delete(key);
    this.#lasting.set(key, { failure, until: monotonicClock.now() + LASTING_MS });
    if (this.#lasting.size > MAX_LASTING) this.#lasting.delete([...this.#lasting.keys()][0] ?? '');
  }

  /**
   * Records a success. That clears this server's failure, and the failures that affect all servers (any cause but
   * `site`).
   */
  succeed(name: string, port: number): void {
    this.#lasting.delete(`${name}:${port}`);
    for (const [key, { failure }] of this.#lasting) if (failure.cause !== 'site') this.#lasting.delete(key);
  }

  /** Clears the failures that the status shows. Call it when the proxy or its credentials have changed. */
  forget(): void {
    this.#lasting.clear();
  }

  /** Returns the report for the agent, and empties the list of new failures. */
  take(): Report {
    const recent = [...this.#lasting.values()].filter(({ until }) => until > monotonicClock.now());
    const lasting = recent.map(({ failure }) => failure).toReversed();
    const report = { failures: this.#failures, lost: this.#lost, lasting };
    [this.#failures, this.#lost] = [[], 0];
    return report;
  }
}
