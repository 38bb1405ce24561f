/**
 * Asks the agent, without depending on it. Each question has a "patience": it is given up when the agent has been silent
 * for that long. The silence counts from the first question that the agent has left without any sign of life, so a
 * stopped or frozen agent delays only the first queries, and all later ones not at all.
 */
import { monotonicClock } from '../../../base/core/index.ts';
import type { Questions, ToAgent } from './protocol.ts';

/** Patience for a question whose reply only corrects what the resolver knows. */
export const BRIEF_MS = 40;
/** Patience for a question without whose reply the query fails. It outlasts a restart of the agent. */
export const LONG_MS = 4000;
/** Limits the open questions. Further ones get no reply. */
const MAX_OPEN = 1024;

interface Open {
  message: ToAgent;
  timer: NodeJS.Timeout;
  resolve: (value: unknown) => void;
}

export type Ask = AgentQuestions['ask'];

export class AgentQuestions {
  readonly #open = new Map<number, Open>();
  #send: ((message: ToAgent) => void) | undefined;
  #silentSince: number | undefined = monotonicClock.now();
  #last = 0;

  /** Sets the connection to an agent, which gets the open questions. Undefined means that the agent has ended. */
  connect(send: ((message: ToAgent) => void) | undefined): void {
    this.#send = send;
    this.#silentSince ??= monotonicClock.now();
    for (const { message } of this.#open.values()) send?.(message);
  }

  /** Call it for each message of the agent. */
  noteHeard(): void {
    this.#silentSince = this.#open.size > 0 ? monotonicClock.now() : undefined;
  }

  /** Returns undefined if the agent is not worth waiting for. The promise resolves to undefined if no reply comes. */
  ask<Topic extends keyof Questions>(
    topic: Topic,
    question: Questions[Topic]['ask'],
    patienceMs: number,
  ): Promise<Questions[Topic]['reply'] | undefined> | undefined {
    const left = (): number =>
      (this.#silentSince ??= monotonicClock.now()) + patienceMs - monotonicClock.now();
    if (this.#open.size >= MAX_OPEN || left() <= 0) return undefined;
    const id = ++this.#last;
    const message = { type: 'ask', id, topic, ...question } as ToAgent;
    return new Promise((resolve) => {
      const check = (): void =>
        left() > 0 ? void (open.timer = setTimeout(check, left())) : this.end(id, undefined);
      const open = { message, timer: setTimeout(check, left()), resolve: resolve as Open['resolve'] };
      this.#open.set(id, open);
      this.#send?.(message);
    });
  }

  /** Ends a question with its reply. */
  end(id: number, value: unknown): void {
    const open = this.#open.get(id);
    this.#open.delete(id);
    clearTimeout(open?.timer);
    open?.resolve(value);
  }
}
