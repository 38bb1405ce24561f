/** Follows new connections until their server has accepted or refused them. */
import type { FlowEvent } from './event.ts';

export type Sockets = Pick<FlowEvent, `${'source' | 'destination'}${'' | 'Port'}` | 'protocol'>;

/** `failed` includes a connection that no longer exists, except with UDP. */
export type Answer = 'accepted' | 'waiting' | 'failed';

interface Waiting {
  sockets: Sockets;
  start: number;
  nextCheck: number;
  onEnd: (isAccepted: boolean) => void;
}

/** Beyond it, the oldest attempt is given up. */
const CAPACITY = 2_000;
/** Less than the time for which the datapath keeps a closed connection. */
const LONGEST_PAUSE_MS = 4_000;
/** UDP needs no answer: a datagram counts as accepted if no refusal has come in this time. */
const UDP_MS = 1_000;
const UDP = 17;

export class AwaitedAnswers {
  readonly #waiting = new Set<Waiting>();
  readonly #answerOf: (sockets: Sockets) => Answer;

  constructor(answerOf: (sockets: Sockets) => Answer) {
    this.#answerOf = answerOf;
  }

  add(sockets: Sockets, now: number, onEnd: Waiting['onEnd']): void {
    this.#waiting.add({ sockets, start: now, nextCheck: now, onEnd });
    if (this.#waiting.size > CAPACITY) this.#waiting.delete(this.#waiting.values().next().value!);
  }

  /** Checks each connection less often as it gets older. Without a time, checks all. */
  check(now?: number): void {
    for (const each of this.#waiting) {
      if (now !== undefined && now < each.nextCheck) continue;
      const answer = this.#answerOf(each.sockets);
      const isOver = each.sockets.protocol === UDP && (now ?? Infinity) - each.start >= UDP_MS;
      if (answer !== 'waiting' || isOver) {
        this.#waiting.delete(each);
        each.onEnd(answer !== 'failed');
      }
      if (now !== undefined) each.nextCheck = now + Math.min(now - each.start, LONGEST_PAUSE_MS);
    }
  }
}
