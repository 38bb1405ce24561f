/** Counts the connections or requests of an edge, as one host reports them. */
import type { api } from '../../base/index.ts';

const RATE_SECONDS = 60;
const MAX_ANSWERS = 100;

interface Answer {
  ms: number;
  isError: boolean;
  latencyMs: number | undefined;
}

export interface Answers {
  count: number;
  /** With a status from 500, or an error code of Kafka. */
  errors: number;
  medianMs: number | undefined;
  /** The 95th percentile. */
  slowMs: number | undefined;
}

export class Tally {
  count = 0;
  /** The newest ones. */
  readonly answers: Answer[] = [];
  #firstMs = Infinity;
  readonly #bySecond = new Map<number, number>();

  add(ms: number, request: api.FlowRequest | undefined): void {
    this.count++;
    this.#firstMs = Math.min(this.#firstMs, ms);
    const second = Math.floor(ms / 1000);
    this.#bySecond.set(second, (this.#bySecond.get(second) ?? 0) + 1);
    if (this.#bySecond.size > RATE_SECONDS + 1) this.#bySecond.delete(this.#bySecond.keys().next().value!);
    if (request === undefined || request.kind === 'tls') return;
    const code = request.kind === 'http' ? request.status : request.errorCode;
    if (code === undefined) return;
    const isError = request.kind === 'http' ? code >= 500 : code !== 0;
    if (this.answers.push({ ms, isError, latencyMs: request.latencyMs }) > MAX_ANSWERS) this.answers.shift();
  }

  /** Returns the flows per second in the last minute, or since the first one if there are enough to tell. */
  rate(now: number): number {
    let sum = 0;
    for (const [second, count] of this.#bySecond) if (second > now / 1000 - RATE_SECONDS) sum += count;
    const age = sum < 5 ? RATE_SECONDS : (now - this.#firstMs) / 1000;
    return sum / Math.min(RATE_SECONDS, Math.max(5, age));
  }
}

/** Returns undefined if there are none since that time. */
export function answersOf(tallies: readonly Tally[], sinceMs: number): Answers | undefined {
  const all = tallies.flatMap(({ answers }) => answers).filter(({ ms }) => ms >= sinceMs);
  if (all.length === 0) return undefined;
  const times = all.flatMap(({ latencyMs }) => latencyMs ?? []).toSorted((a, b) => a - b);
  const at = (share: number): number | undefined => times[Math.ceil(times.length * share) - 1];
  const errors = all.filter(({ isError }) => isError).length;
  return { count: all.length, errors, medianMs: at(0.5), slowMs: at(0.95) };
}
