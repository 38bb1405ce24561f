/** One server and one connection for replays. supertest would open both for each of their thousands of requests. */
import { once } from 'node:events';
import { Agent, createServer, type IncomingMessage, request, type RequestListener } from 'node:http';
import type { AddressInfo } from 'node:net';
import { text } from 'node:stream/consumers';
import { PLUGIN_CONTENT_TYPE } from '../../base/core/index.ts';

let current: RequestListener;
const server = createServer({ keepAliveTimeout: 0 }, (incoming, outgoing) => current(incoming, outgoing));
server.on('connection', (socket) => socket.unref());
await once(server.listen(0, '127.0.0.1').unref(), 'listening');
const { address: host, port } = server.address() as AddressInfo;
const agent = new Agent({ keepAlive: true });

/** Calls a method of a plugin as dockerd does. Only one call may be open at a time. */
export async function callPlugin(
  plugin: RequestListener,
  method: string,
  body: string,
): Promise<{ status: number; type: string | undefined; body: Record<string, unknown> }> {
  current = plugin;
  const headers = { accept: PLUGIN_CONTENT_TYPE };
  const outgoing = request({ host, port, agent, method: 'POST', path: `/${method}`, headers }).end(body);
  const [answer] = (await once(outgoing, 'response')) as [IncomingMessage];
  return {
    status: answer.statusCode!,
    type: answer.headers['content-type'],
    body: JSON.parse(await text(answer)),
  };
}
