/**
 * Runs the background task that reads copies of DNS answers from a BPF ring buffer. Many lookups of containers never
 * pass weir's DNS proxy, so weir's eBPF programs copy their answers, and `weir observe` can show them too. The answer
 * is enough, because it repeats the question. seen-queries.ts decodes the copies.
 */
import type { Subsystem, Task } from '../../../base/core/index.ts';
import { RingBuffer } from '../../../base/kernel/index.ts';
import type { NamesOptions } from '../options.ts';
import { type ClientOf, SeenQueries, type SeenQuery } from './seen-queries.ts';

/** The pause between two reads while answers keep arriving. */
const BUSY_MS = 20;

/**
 * Opens the reader. `publish` gets each answered query, and `clientOf` finds the client of an answer of Docker's
 * server.
 */
export function openSeenQueries(
  { datapath, supervisor }: Pick<NamesOptions, 'datapath' | 'supervisor'>,
  clientOf: ClientOf,
  publish: (query: SeenQuery) => void,
): Subsystem & { seen: SeenQueries } {
  const ring = new RingBuffer(datapath.object.maps.answers);
  const seen = new SeenQueries(ring, publish, clientOf);
  const read = (): number | undefined => (seen.drain() > 0 ? BUSY_MS : undefined);
  let task: Pick<Task, 'stop'> | undefined;
  const serve = (): void => {
    task = ring.follow(supervisor, { name: 'read DNS answers', read });
  };
  const close = async (): Promise<void> => {
    await task?.stop();
    seen.drain();
    ring.close();
  };
  return { seen, serve, close };
}
