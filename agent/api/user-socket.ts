/**
 * Lets users without root run commands such as `weir run`. The agent's main API socket is only for root, so this file
 * opens a second Unix socket, which everyone who may use Docker's socket can use too. The caller's router decides which
 * part of the API it serves.
 */
import type { RequestListener } from 'node:http';
import type { Socket } from 'node:net';
import { join } from 'node:path';
import { http, listenOn, type Subsystem } from '../../base/core/index.ts';
import type { Environment } from '../../base/feature/index.ts';
import { SharedSocket } from '../../driver/index.ts';
import type { DockerConfig } from '../../driver/settings.ts';

/** The socket's name in the run folder. The client uses the same name. */
export const USER_SOCKET = 'user.sock';

/** Returns the steps that listen on the socket and close it. `SharedSocket` gives it the permissions of Docker's socket. */
export function openUserSocket(
  { config, supervisor }: Environment<DockerConfig>,
  createRouter: () => RequestListener,
): Subsystem {
  const clients = new Set<Socket>();

  const track = (client: Socket): void => {
    clients.add(client.on('close', () => clients.delete(client)));
  };
  const path = join(config.runDir, USER_SOCKET);
  const socket = new SharedSocket(
    { path, dockerSocket: config.dockerSocket, listen: listenOn, supervisor },
    {
      name: "serve Docker's users",
      hint: 'choose another --run-dir',
      createServer: () => http.createServer(createRouter()).on('connection', track),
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
