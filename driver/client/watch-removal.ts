/**
 * Notices that a file is removed, by inotify and by polling. dockerd removes its socket when it stops, and some
 * versions then wait 5 s for open event streams. docker-client.ts watches the socket with this, and closes its stream
 * at once.
 */
import { existsSync, type FSWatcher, realpathSync, watch } from 'node:fs';
import { dirname } from 'node:path';
import { alignedDelay } from '../../base/core/index.ts';

/** The polling interval with inotify, and without it. A host with many containers can run out of watches. */
const [WATCHED_MS, UNWATCHED_MS] = [1_000, 100];

/** Calls `onRemoved` at every check that finds the file missing. The returned function stops the checks. */
export function watchRemoval(path: string, onRemoved: () => void): () => void {
  const check = (): void => {
    if (!existsSync(path)) onRemoved();
  };
  const watcher = watchFolder(path, check);
  const poll = (): void => {
    timer = setTimeout(poll, alignedDelay(watcher === undefined ? UNWATCHED_MS : WATCHED_MS));
    check();
  };
  let timer = setTimeout(poll, 0);
  return () => {
    clearTimeout(timer);
    watcher?.close();
  };
}

function watchFolder(path: string, onChange: () => void): FSWatcher | undefined {
  try {
    return watch(dirname(realpathSync(path)), onChange).on('error', () => {});
  } catch {
    return undefined;
  }
}
