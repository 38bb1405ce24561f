/** Leads a connection through the upstream proxy with CONNECT. */
import type { Socket } from 'node:net';
import {
  proxyAddress,
  answerProblem,
  errorProblem,
  type Problem,
  requestTo,
  type Target,
} from './proxy-request.ts';

/** The proxy has this long to reach the site. HAProxy waits for 30 s. */
const ANSWER_MS = 25_000;

/** `client` must be paused. It is reset if there is no tunnel. `start` has the bytes that were read from it already. */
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

/** Passes on the end of one direction as it is, so that a broken connection does not look complete. */
function forward(from: Socket, to: Socket, first: Buffer): void {
  if (first.length > 0) to.write(first);
  from.pipe(to);
  from.on('error', () => reset(to));
}

/** After `end`, Node.js can only destroy a socket. */
export function reset(socket: Socket): void {
  if (socket.writableEnded || socket.destroyed) socket.destroy();
  else socket.resetAndDestroy();
}
