/**
 * Runs long computations in steps, so that other work can run in between. The agent has one thread, which also answers
 * DNS queries and Docker's calls. A computation is a generator that yields wherever it may be interrupted. `inTurns`
 * runs it for 10 ms in each turn of the event loop, and `finish` runs it without a pause.
 */
import type { ServerResponse } from 'node:http';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { monotonicClock } from './clock.ts';

/** A computation that yields wherever it may be interrupted. */
export type Steps<Result> = Generator<void, Result, void>;

/** The time for which a computation may run before it lets the event loop handle other work. */
const TURN_MS = 10;
const ITEMS_PER_STEP = 100;

/**
 * Resolves in the next turn of the event loop, or in the one after it if other work has taken long meanwhile. A request
 * waits for all work of a turn, so background tasks must not add to a turn that is long already.
 */
export async function yieldToEventLoop(clock = monotonicClock): Promise<void> {
  const start = clock.now();
  await nextTurn();
  if (clock.now() - start >= TURN_MS) await nextTurn();
}

/** Runs the steps, and yields to the event loop after every 10 ms of work. */
export async function inTurns<Result>(steps: Steps<Result>, clock = monotonicClock): Promise<Result> {
  for (let start = clock.now(); ;) {
    const step = steps.next();
    if (step.done === true) return step.value;
    if (clock.now() - start < TURN_MS) continue;
    await yieldToEventLoop(clock);
    start = clock.now();
  }
}

/** Runs all steps without a pause. */
export function finish<Result>(steps: Steps<Result>): Result {
  for (;;) {
    const step = steps.next();
    if (step.done === true) return step.value;
  }
}

/** Calls `visit` for each item, and yields after every 100. It is meant for a `visit` that takes microseconds. */
export function* eachInSteps<Item>(items: Iterable<Item>, visit: (item: Item) => unknown): Steps<void> {
  let count = 0;
  for (const item of items) {
    visit(item);
    if (++count % ITEMS_PER_STEP === 0) yield;
  }
}

export function* flatMapInSteps<Item, Result>(
  items: Iterable<Item>,
  map: (item: Item) => readonly Result[],
): Steps<Result[]> {
  const results: Result[] = [];
  yield* eachInSteps(items, (item) => results.push(...map(item)));
  return results;
}

export function filterInSteps<Item>(items: Iterable<Item>, keeps: (item: Item) => boolean): Steps<Item[]> {
  return flatMapInSteps(items, (item) => (keeps(item) ? [item] : []));
}

/**
 * A long list for `jsonInSteps` that encodes its items as they are added, and keeps only their JSON. The garbage
 * collector can then free the items while they are young, which costs much less than keeping them until the list is
 * complete.
 */
export class JsonList<Item> {
  readonly #parts: Buffer[] = [];
  #pending: Item[] = [];

  push(item: Item): void {
    if (this.#pending.push(item) === ITEMS_PER_STEP) this.#encode();
  }

  /** Returns the JSON of the list, in parts. */
  parts(): Buffer[] {
    if (this.#pending.length > 0) this.#encode();
    return [Buffer.from('['), ...this.#parts, Buffer.from(']')];
  }

  #encode(): void {
    const part = Buffer.from(JSON.stringify(this.#pending)).subarray(0, -1);
    part.write(','); // This replaces the opening bracket.
    this.#parts.push(this.#parts.length === 0 ? part.subarray(1) : part);
    this.#pending = [];
  }
}

/** Returns the JSON of a long list, or of a plain object that has such lists, in parts. */
export function* jsonInSteps(value: unknown): Steps<Buffer[]> {
  if (typeof value !== 'object' || value === null) return [Buffer.from(JSON.stringify(value))];
  if (value instanceof JsonList) return value.parts();
  if (Array.isArray(value)) {
    const list = new JsonList();
    yield* eachInSteps(value, (item) => list.push(item));
    return list.parts();
  }
  const parts: Buffer[] = [];
  for (const [key, each] of Object.entries(value)) {
    if (each === undefined) continue;
    parts.push(Buffer.from(`${parts.length === 0 ? '' : ','}${JSON.stringify(key)}:`));
    parts.push(...(yield* jsonInSteps(each)));
  }
  return [Buffer.from('{'), ...parts, Buffer.from('}')];
}

/**
 * Sends a large JSON body without blocking the event loop; the router would encode it at once. Resolves to the body, so
 * that a route can return it as usual; the router then sends nothing more.
 */
export async function respondInTurns<Body>(response: ServerResponse, body: Body): Promise<Body> {
  const parts = await inTurns(jsonInSteps(body));
  const length = parts.reduce((sum, part) => sum + part.length, 0);
  response.writeHead(200, { 'Content-Type': 'application/json; charset=utf-8', 'Content-Length': length });
  for (const part of parts) response.write(part);
  response.end();
  return body;
}
