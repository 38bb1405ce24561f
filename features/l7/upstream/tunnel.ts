/**
 * Relays a container's TCP connection through an upstream proxy, of which the container knows nothing. It sends
 * `CONNECT name:port` to the proxy, and then copies bytes in both directions. connector.ts does this for all ports
 * except 80, and plain-http.ts for upgrades such as WebSockets.
 */
import type { Socket } from 'node:net';
import {
  proxyAddress,
  answerProblem,
  errorProblem,
  type Problem,
  requestTo,
  type Target,
} from './proxy-request.ts';

/**
 * The time that the upstream proxy has to reach the server. It is less than the 30 s for which weir's HAProxy waits,
 * which is the client if the connection has L7 rules.
 */
const ANSWER_MS = 25_000;

/**
 * Opens the tunnel and relays `client`, which must be paused. On failure, it resets `client`. `start` has the bytes
 * that were already read from `client`.
 */
export function tunnel(client: Socket, target: Target, start: Buffer = Buffer.alloc(0)): void {
  const { name, port, proxy } = target;
  const site = `${name}:${port}`;
  const request = requestTo(proxy, 'CONNECT', site, ['Host', site, 'Connection', 'keep-alive']);
  const fail = (problem: Problem): void => {
    if (!client.destroyed) target.onFailure(problem);
    reset(client);
  };
  const reason = `the upstream proxy ${proxyAddress(proxy)} does not answer in time for ${site}`;
  const timer = setTimeout(() => fail({ cause: 'site', reason }), ANSWER_MS);
  const cancel = (): void => {
    clearTimeout(timer);
    request.destroy();
  };
  client.once('close', cancel);
  request.on('error', (error) => fail(errorProblem(proxy, error)));
  request.on('connect', (answer, server, early) => {
    clearTimeout(timer);
    client.off('close', cancel);
    if (Math.floor((answer.statusCode ?? 0) / 100) !== 2) {
      server.destroy();
      return fail(answerProblem(target, answer));
    }
    target.onSuccess();
    forward(client, server, start);
    forward(server, client, early);
  });
  request.end();
}

/** Relays one direction. An error is passed on as a reset, so that a broken connection does not look complete. */
function forward(from: Socket, to: Socket, first: Buffer): void {
  if (first.length > 0) to.write(first);
  from.pipe(to);
  from.on('error', () => reset(to));
}

/** Resets a connection. After `end`, Node.js can only destroy it. */
export function reset(socket: Socket): void {
  if (socket.writableEnded || socket.destroyed) socket.destroy();
  else socket.resetAndDestroy();
}
