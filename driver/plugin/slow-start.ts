/**
 * If weir is installed with `docker plugin install` (a "managed" plugin), dockerd disables it unless it can connect to
 * the plugin's socket within ten seconds. On a busy host, the agent can take longer to start. But once dockerd has
 * connected, it retries its calls for half a minute more. So during a slow start, this file listens on the socket in
 * the agent's place, and accepts and closes one connection.
 */
import { rmSync } from 'node:fs';
import { createServer } from 'node:net';

/**
 * The time since the start of the process after which a start counts as slow. Most failing starts fail earlier, so
 * `docker plugin enable` still reports them.
 */
const SLOW_MS = 5_000;

/**
 * Listens at `path` after `waitMs`, for one connection. Call the returned function before the agent listens there
 * itself.
 */
export function coverSlowStart(path: string, waitMs = SLOW_MS - performance.now()): () => void {
  const server = createServer((connection) => {
    server.close(); // later calls find no socket, and dockerd repeats them with their bodies
    connection.destroy();
  });
  server.on('error', () => {}); // the agent reports it when it listens
  const timer = setTimeout(
    () => {
      rmSync(path, { force: true });
      server.listen(path);
    },
    Math.max(0, waitMs),
  );
  return () => {
    clearTimeout(timer);
    server.close();
  };
}
