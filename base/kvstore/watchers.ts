/**
 * Implements `watch` for weir's key-value store on a single host: it reports each change to the callers that watch a
 * prefix of its key. Every change has a revision, a number that counts up, and a caller can ask for the changes after a
 * revision that it knows. So the latest changes are kept. If they do not reach back far enough, the caller gets a
 * "resync" instead: one event with all current entries.
 */
import type { Log } from '../core/index.ts';
import type { Watch, WatchEvent } from './store.ts';

export type ChangeEvent = Exclude<WatchEvent, { type: 'resync' }>;

/** Number of changes to keep. */
const HISTORY_LENGTH = 4096;

interface Watcher {
  prefix: string;
  onEvent: (event: WatchEvent) => void;
}

export class Watchers {
  readonly #log: Log;
  readonly #watchers = new Set<Watcher>();
  #history: ChangeEvent[] = [];
  /** Changes up to this revision are not in the history any more. */
  #droppedRevision: number;

  constructor(revision: number, log: Log) {
    this.#droppedRevision = revision;
    this.#log = log;
  }

  /** Delivers the events of a commit in order. If a watcher throws, that is logged and the others still get the event. */
  publish(events: ChangeEvent[]): void {
    this.#history.push(...events);
    if (this.#history.length > 2 * HISTORY_LENGTH) {
      const dropped = this.#history.splice(0, this.#history.length - HISTORY_LENGTH);
      this.#droppedRevision = changeRevision(dropped.at(-1)!);
    }
    for (const event of events) for (const watcher of this.#watchers) this.#deliver(watcher, event);
  }

  /** Adds a watcher. Its first events, the missed changes or a resync, follow in the next microtask. */
  add(watcher: Watcher, fromRevision: number | undefined, resync: () => WatchEvent): Watch {
    let open = true;
    queueMicrotask(() => {
      if (!open) return;
      const missed =
        fromRevision === undefined || fromRevision < this.#droppedRevision
          ? [resync()]
          : this.#since(fromRevision);
      for (const event of missed) if (open) this.#deliver(watcher, event);
      if (open) this.#watchers.add(watcher);
    });
    return {
      close: () => {
        open = false;
        this.#watchers.delete(watcher);
      },
    };
  }

  clear(): void {
    this.#watchers.clear();
  }

  #since(revision: number): WatchEvent[] {
    return this.#history.filter((event) => changeRevision(event) > revision);
  }

  #deliver(watcher: Watcher, event: WatchEvent): void {
    if (event.type !== 'resync' && !changedKey(event).startsWith(watcher.prefix)) return;
    try {
      watcher.onEvent(event);
    } catch (error) {
      this.#log.error('watcher failed', { prefix: watcher.prefix, error: String(error) });
    }
  }
}

function changedKey(event: ChangeEvent): string {
  return event.type === 'put' ? event.entry.key : event.key;
}

function changeRevision(event: ChangeEvent): number {
  return event.type === 'put' ? event.entry.revision : event.revision;
}
