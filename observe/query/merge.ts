/**
 * Merges the flows of several hosts by time, so that `weir observe` shows one ordered list for the cluster.
 *
 * A query has two phases: `history` yields the flows that the hosts have already recorded, and with `follow`, `live`
 * then polls for new ones. A `Cursor` holds the position and the undelivered flows of one host. A host's next page is
 * read only after its previous one has been delivered. Between the flows come "notices" about lost events and about
 * hosts that do not answer.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import type { api } from '../../base/core/index.ts';
import { Cursor, type HostReader } from './cursor.ts';

type Batches = AsyncGenerator<api.FlowRecord[]>;

/** With `follow`, the query waits this long for all hosts. The recorded flows of a slower host come after the others. */
const FOLLOW_WAIT_MS = 400;
/** With `follow`, the query continues for this time after `until`, so that the last flows can arrive. */
const UNTIL_WAIT_MS = 1_000;

/**
 * Removes flows in the order of their time, until a host has to be read again: its next page may have the oldest flow.
 */
function takeOldest(cursors: Cursor[]): api.Flow[] {
  const flows: api.Flow[] = [];
  for (;;) {
    let oldest: Cursor | undefined;
    for (const cursor of cursors) {
      const [head] = cursor.flows;
      if (head === undefined && cursor.hasHistory) return flows;
      if (head !== undefined && (oldest === undefined || head.time < oldest.flows[0]!.time)) oldest = cursor;
    }
    if (oldest === undefined) return flows;
    flows.push(oldest.flows.shift()!);
  }
}

function sum(cursors: Cursor[], field: 'found' | 'missed'): number {
  return cursors.reduce((total, cursor) => total + cursor[field], 0);
}

/** Yields the recorded flows. Each host returns its own `last` flows, so the oldest of the merged ones are skipped. */
async function* history(all: Cursor[], { last, follow }: api.FlowQuery, signal: AbortSignal): Batches {
  const answers = Promise.all(all.map((cursor) => cursor.advance()));
  await (follow === true ? Promise.race([answers, sleep(FOLLOW_WAIT_MS)]) : answers);
  const cursors = all.filter((cursor) => cursor.reading === undefined);
  let skipped = 0;
  while (!signal.aborted) {
    const surplus = sum(cursors, 'found') - (last ?? Infinity) - sum(cursors, 'missed');
    const flows = takeOldest(cursors);
    skipped += flows.splice(0, Math.max(0, surplus - skipped)).length;
    yield [...cursors.flatMap((cursor) => cursor.notices.splice(0)), ...flows];
    const empty = cursors.filter((cursor) => cursor.hasHistory && cursor.flows.length === 0);
    if (empty.length === 0) return;
    await Promise.all(empty.map((cursor) => cursor.advance()));
  }
}

/** Yields new flows as each host delivers them, and follows hosts that join or leave. */
async function* live(current: () => Cursor[], endsAt: number, signal: AbortSignal): Batches {
  const busy = new Set<Cursor>();
  const ready: Cursor[] = [];
  let wake = (): void => {};
  const poll = async (cursor: Cursor): Promise<void> => {
    busy.add(cursor);
    const hasNews = (): boolean => cursor.flows.length + cursor.notices.length > 0;
    if (cursor.reading === undefined && !hasNews()) await sleep(cursor.pauseMs);
    if (!signal.aborted && !hasNews()) await cursor.advance();
    ready.push(cursor);
    wake();
  };
  while (!signal.aborted && Date.now() < endsAt) {
    for (const cursor of current()) if (!busy.has(cursor)) void poll(cursor);
    if (ready.length === 0) await new Promise<void>((resolve) => (wake = resolve));
    const cursors = ready.splice(0);
    for (const cursor of cursors) busy.delete(cursor);
    const flows = cursors.flatMap((cursor) => cursor.flows.splice(0));
    if (cursors.length > 1) flows.sort((a, b) => Number(a.time > b.time) - Number(a.time < b.time));
    yield [...cursors.flatMap((cursor) => cursor.notices.splice(0)), ...flows];
  }
}

async function* historyThenLive(
  hosts: () => HostReader[],
  query: api.FlowQuery,
  signal: AbortSignal,
): Batches {
  let cursors = new Map<string, Cursor>();
  const current = (): Cursor[] => {
    cursors = new Map(hosts().map((host) => [host.node, cursors.get(host.node) ?? new Cursor(host, query)]));
    return [...cursors.values()];
  };
  yield* history(current(), query, signal);
  const endsAt = query.until === undefined ? Infinity : Date.parse(query.until) + UNTIL_WAIT_MS;
  if (query.follow === true) yield* live(current, endsAt, signal);
}

/** Yields the records of a valid query, in batches that are not empty. */
export async function* mergeHosts(
  hosts: () => HostReader[],
  query: api.FlowQuery,
  signal: AbortSignal,
): Batches {
  let remaining = query.first ?? Infinity;
  for await (const records of historyThenLive(hosts, query, signal)) {
    if (signal.aborted) return;
    const wanted = records.filter(({ type }) => type === 'lost' || type === 'host' || remaining-- > 0);
    if (wanted.length > 0) yield wanted;
    if (remaining <= 0) return;
  }
}
