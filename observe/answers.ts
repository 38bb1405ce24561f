/** Follows new connections until their server has accepted or refused them. */
import type { FlowEvent } from './event.ts';

export type Sockets = Pick<FlowEvent, `${'source' | 'destination'}${'' | 'Port'}` | 'protocol'>;

/** `failed` includes a connection that no longer exists. */
export type Answer = 'accepted' | 'waiting' | 'failed';

interface Waiting {
  sockets: Sockets;
  start: number;
  nextCheck: number;
  onAccepted: () => void;
}

/** Beyond it, the oldest attempt is given up. */
const CAPACITY = 2_000;
/** Less than the time for which the datapath keeps a closed connection. */
const LONGEST_PAUSE_MS = 4_000;

export class AwaitedAnswers {
  readonly #waiting = new Set<Waiting>();
  readonly #answerOf: (sockets: Sockets) => Answer;

  constructor(answerOf: (sockets: Sockets) => Answer) {
    this.#answerOf = answerOf;
  }

  add(sockets: Sockets, now: number, onAccepted: () => void): void {
    this.#waiting.add({ sockets, start: now, nextCheck: now, onAccepted });
    if (this.#waiting.size > CAPACITY) this.#waiting.delete(this.#waiting.values().next().value!);
  }

  /** Checks each connection less often as it gets older. Without a time, checks all. */
  check(now?: number): void {
    for (const each of this.#waiting) {
      if (now !== undefined && now < each.nextCheck) continue;
      const answer = this.#answerOf(each.sockets);
      if (answer !== 'waiting') this.#waiting.delete(each);
      if (answer === 'accepted') each.onAccepted();
      if (now !== undefined) each.nextCheck = now + Math.min(now - each.start, LONGEST_PAUSE_MS);
    }
  }
}
