/**
 * dockerd disables a managed plugin to whose socket it cannot connect within ten seconds. After one connection it repeats
 * its calls for half a minute more. So an agent that starts slowly, as on a busy host, accepts that connection early.
 */
import { rmSync } from 'node:fs';
import { createServer } from 'node:net';

/** Counted from the start of the process. Most starts that fail do so earlier, and `docker plugin enable` reports them. */
const SLOW_MS = 5_000;

/** Returns a function to call before the agent listens at `path` itself. */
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
