/** Sends the requests of tests to the agent's API. */
import { type IncomingMessage, request } from 'node:http';

/**
 * Sends a request to a Unix socket, with `body` as JSON. The default method is GET, or POST if there is a body.
 *
 * Each request has its own connection, as in weir's command. The agent closes a connection that is idle for some seconds,
 * and on a busy machine it may do so when the next request has just arrived there.
 */
export function socketRequest(
  socketPath: string,
  path: string,
  body?: unknown,
  method = body === undefined ? 'GET' : 'POST',
): Promise<IncomingMessage> {
  const headers = { 'content-type': 'application/json' };
  return new Promise((resolve, reject) => {
    request({ socketPath, path, method, headers, agent: false }, resolve)
      .on('error', reject)
      .end(body === undefined ? undefined : JSON.stringify(body));
  });
}
