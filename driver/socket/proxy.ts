/** Hands each connection of the socket to the code for its call. */
import { createServer, type Server, type Socket } from 'node:net';
import { describeError } from '../../base/core/index.ts';
import { Containers, type ContainersOptions } from './containers.ts';
import { formatAnswer, parseRequest, readHead } from './head.ts';
import { SharedSocket, type SharedSocketOptions } from './shared-socket.ts';
import { hangUp, tunnel } from './tunnel.ts';

const BAD_GATEWAY = 502;
/** Limit of open connections, so that clients cannot use up the agent's file descriptors. */
const MAX_CONNECTIONS = 8_192;

export type DockerApiProxyOptions = ContainersOptions & SharedSocketOptions;

export class DockerApiProxy {
  readonly #options: DockerApiProxyOptions;
  readonly #containers: Containers;
  readonly #clients = new Set<Socket>();
  readonly #socket: SharedSocket;

  constructor(options: DockerApiProxyOptions) {
    this.#options = options;
    this.#containers = new Containers(options);
    this.#socket = new SharedSocket(options, {
      name: "serve Docker's API",
      hint: 'choose another --run-dir, or set --docker-api-proxy off',
      createServer: () => this.#createServer(),
    });
  }

  /** Opens the socket. Never rejects: a background task reports a failure and tries again. */
  start(): Promise<void> {
    return this.#socket.start();
  }

  /** Closes all connections and removes the socket. */
  async stop(): Promise<void> {
    await this.#socket.stop();
    for (const client of this.#clients) client.destroy();
    this.#containers.close();
  }

  #createServer(): Server {
    const server = createServer({ allowHalfOpen: true }, (client) => void this.#serve(client));
    server.maxConnections = MAX_CONNECTIONS;
    return server;
  }

  async #serve(client: Socket): Promise<void> {
    const { dockerSocket } = this.#options;
    this.#clients.add(client);
    client.on('error', () => {}).on('close', () => this.#clients.delete(client));
    try {
      const head = await readHead(client);
      if (head === '' || client.destroyed) return void client.destroy();
      const request = parseRequest(head);
      const answer = request && this.#containers.answer(request);
      if (answer === undefined) await tunnel(client, { dockerSocket, head, isHttp: request !== undefined });
      else hangUp(client, formatAnswer(await answer));
    } catch (error) {
      const message = `weir got no answer from Docker: ${describeError(error)} (is dockerd running?)`;
      const body = Buffer.from(`${JSON.stringify({ message })}\n`);
      hangUp(
        client,
        formatAnswer({ status: BAD_GATEWAY, headers: ['Content-Type', 'application/json'], body }),
      );
    }
  }
}
