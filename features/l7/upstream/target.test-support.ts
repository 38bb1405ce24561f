/** A connection of a container, and an upstream proxy whose answers the test writes. */
import type { Socket } from 'node:net';
import type { TestContext } from 'node:test';
import { type End, listen, socketPair, type TestServer } from '../sockets.test-support.ts';
import type { Target } from './proxy-request.ts';

export interface Accepted {
  client: End;
  /** The connector's end. It is paused. */
  socket: Socket;
  proxy: TestServer;
  target: Target;
  /** `success`, or the cause and the reason of a failure, without the proxy's address. */
  outcomes: string[];
}

export async function connectionTo(context: TestContext, credentials?: string): Promise<Accepted> {
  const [[client, socket], proxy] = [
    await socketPair(context, { pauseOnConnect: true }),
    await listen(context),
  ];
  const outcomes: string[] = [];
  const target: Target = {
    ...{ name: 'a.example', port: 443, proxy: { host: '127.0.0.1', port: proxy.port, credentials } },
    onSuccess: () => outcomes.push('success'),
    onFailure: ({ cause, reason }) => outcomes.push(`${cause}:${reason.split(`127.0.0.1:${proxy.port}`)[1]}`),
  };
  return { client, socket, proxy, target, outcomes };
}
