/** Reads the datapath's copies of DNS answers while the agent runs. */
import { backgroundTasks } from '../../../base/core/index.ts';
import type { Subsystem } from '../../../base/core/index.ts';
import { RingBuffer } from '../../../base/kernel/index.ts';
import type { NamesOptions } from '../options.ts';
import { type ClientOf, SeenQueries, type SeenQuery } from './seen-queries.ts';

const BUSY_MS = 20;
const IDLE_MS = 200;

export function openSeenQueries(
  { datapath, supervisor }: Pick<NamesOptions, 'datapath' | 'supervisor'>,
  clientOf: ClientOf,
  publish: (query: SeenQuery) => void,
): Subsystem & { seen: SeenQueries } {
  const ring = new RingBuffer(datapath.object.maps.answers);
  const seen = new SeenQueries(ring, publish, clientOf);
  const run = (): number => (seen.drain() > 0 ? BUSY_MS : IDLE_MS);
  const tasks = backgroundTasks(supervisor, [{ name: 'read DNS answers', run }]);
  const close = async (): Promise<void> => {
    await tasks.close();
    ring.close();
  };
  return { seen, serve: tasks.serve, close };
}
