/**
 * Docker does not report the ports that a network plugin publishes, so `docker ps` and tools that look up a container's
 * ports find none on weir's networks. Such clients can use this proxy's socket instead of Docker's. It adds weir's
 * ports to lists and inspections of containers (containers.ts), and tunnels all other calls to dockerd.
 */
import { once } from 'node:events';
import { createServer, type Server, Socket } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import { describeError } from '../../base/core/index.ts';
import { Containers, type ContainersOptions } from './containers.ts';
import { closing, formatAnswer, parseRequest, readHead, responseStatus } from './head.ts';
import { SharedSocket, type SharedSocketOptions } from './shared-socket.ts';

const BAD_GATEWAY = 502;
/** Limit of open connections, so that clients cannot use up the agent's file descriptors. */
const MAX_CONNECTIONS = 8_192;
const CONTINUE = 100;
const SWITCHING_PROTOCOLS = 101;
/**
 * Time for a client that is still sending to read the end of the response. dockerd itself waits the same time before it
 * closes a connection.
 */
const LINGER_MS = 500;
/** Pause between the head of an upgrade and its stream. Docker's Python client loses what arrives with the head. */
const UPGRADE_MS = 10;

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

// The rest of this file passes one call between a client and dockerd as bytes, so that streams, upgrades and
// half-closed connections need no special handling. The response gets `Connection: close`: the client's next call then
// comes on a new connection, where the proxy sees its head without parsing bodies.

type Done = (error?: Error | null) => void;

/**
 * A connection to dockerd that ignores write errors. dockerd may answer and close before it has read all input, and a
 * write error would discard the part of the answer that was not read yet.
 */
class Upstream extends Socket {
  override _write(chunk: Buffer, encoding: BufferEncoding, done: Done): void {
    // oxlint-disable-next-line no-underscore-dangle -- the name is Node’s
    super._write(chunk, encoding, () => done());
  }

  override _writev(chunks: { chunk: Buffer; encoding: BufferEncoding }[], done: Done): void {
    // oxlint-disable-next-line no-underscore-dangle -- the name is Node’s
    super._writev?.(chunks, () => done());
  }
}

/** Ends the response with `last`, and closes the connection if the client has not done so after LINGER_MS. */
export function hangUp(client: Socket, last: Buffer = Buffer.alloc(0)): void {
  if (!client.writable) return;
  client.unpipe().resume();
  client.end(last, () => {
    const timer = setTimeout(() => client.destroy(), LINGER_MS).unref();
    client.once('close', () => clearTimeout(timer));
  });
}

/** Passes the head of the response, and any `100 Continue` before it. */
async function passHead(docker: Socket, client: Socket): Promise<void> {
  const head = await readHead(docker);
  const status = responseStatus(head);
  const isFinal = status !== undefined && status > SWITCHING_PROTOCOLS;
  client.write(isFinal ? closing(head) : head, 'latin1');
  if (status === CONTINUE) await passHead(docker, client);
  else if (status === SWITCHING_PROTOCOLS && docker.readableLength > 0) await sleep(UPGRADE_MS);
}

function passBody(docker: Socket, client: Socket): void {
  const finish = (): void => {
    // after a reset, the socket still has what it has read before
    for (let rest: unknown; client.writable && (rest = docker.read()) !== null;) client.write(rest as Buffer);
    hangUp(client);
  };
  if (!docker.readable) return finish();
  docker.pipe(client, { end: false });
  for (const event of ['end', 'close'])
    docker.once(event, () => {
      docker.unpipe(client);
      finish();
    });
}

export interface TunnelOptions {
  dockerSocket: string;
  /** What was read from the client already. */
  head: string;
  /** False for other protocols than HTTP/1, such as gRPC. Their responses are not changed. */
  isHttp: boolean;
}

/** Connects a client with dockerd until one of them closes. Rejects if dockerd does not accept the connection. */
export async function tunnel(client: Socket, { dockerSocket, head, isHttp }: TunnelOptions): Promise<void> {
  const docker = new Upstream({ allowHalfOpen: true });
  docker.on('error', () => {}); // `close` follows
  client.once('close', () => docker.destroy());
  await once(docker.connect(dockerSocket), 'connect');
  docker.write(head, 'latin1');
  client.pipe(docker);
  if (isHttp) await passHead(docker, client);
  passBody(docker, client);
}
