/** One server for replays. supertest would open and close one for each of their thousands of requests. */
import { once } from 'node:events';
import { createServer, type RequestListener } from 'node:http';
import supertest from 'supertest';

let current: RequestListener;
const server = createServer((incoming, outgoing) => current(incoming, outgoing));
await once(server.listen(0, '127.0.0.1'), 'listening');
server.unref();

/** Like supertest's function, for one request at a time. */
export function request(app: RequestListener): ReturnType<typeof supertest> {
  current = app;
  return supertest(server);
}
