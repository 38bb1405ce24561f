/** Serves the part of the API that `weir run` needs to everyone who may use Docker's socket. */
import type { IncomingMessage, RequestListener, ServerResponse } from 'node:http';
import type { Socket } from 'node:net';
import { join } from 'node:path';
import { http, listenOn } from '../../base/core/index.ts';
import type { api, Subsystem } from '../../base/core/index.ts';
import { SharedSocket } from '../../driver/index.ts';
import type { Environment } from '../subsystem.ts';

/** In the run folder. The client knows the name too. */
export const USER_SOCKET = 'user.sock';
const SHARED_PATH = /^\/v1\/(sandbox|presets|allows|flows)(\/[^/?]*)?(\?|$)/;
const READ_ONLY_PATH = /^\/v1\/networks\/?(\?|$)/;
const FORBIDDEN = 403;
const REFUSAL: api.Error = {
  code: 'ROOT_ONLY',
  message: 'no permission for this command',
  hint: 'run it as root; users of Docker may use weir run, weir allow, weir preset and weir observe',
};

export function openUserSocket({ config, supervisor }: Environment, app: RequestListener): Subsystem {
  const clients = new Set<Socket>();
  const serve: RequestListener = (request, response) =>
    isShared(request) ? app(request, response) : refuse(response);
  const track = (client: Socket): void => {
    clients.add(client.on('close', () => clients.delete(client)));
  };
  const path = join(config.runDir, USER_SOCKET);
  const socket = new SharedSocket(
    { path, dockerSocket: config.dockerSocket, listen: listenOn, supervisor },
    {
      name: "serve Docker's users",
      hint: 'choose another --run-dir',
      createServer: () => http.createServer(serve).on('connection', track),
    },
  );
  return {
    serve: () => socket.start(),
    close: async () => {
      await socket.stop();
      for (const client of clients) client.destroy();
    },
  };
}

function isShared({ method, url = '' }: IncomingMessage): boolean {
  return SHARED_PATH.test(url) || (method === 'GET' && READ_ONLY_PATH.test(url));
}

function refuse(response: ServerResponse): void {
  response.writeHead(FORBIDDEN, { 'content-type': 'application/json' }).end(JSON.stringify(REFUSAL));
}
