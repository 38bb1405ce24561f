/** HTTP servers and clients of the test's own process, in the network namespaces of containers and machines. */
import { once } from 'node:events';
import { Agent, createServer, request, type Server } from 'node:http';
import { Socket } from 'node:net';
import { inNetworkNamespace, openBound, openServer, startConnecting } from '../../base/kernel/index.ts';
import type { LabHost } from './host.ts';

/** The process whose network namespace is used. */
export interface Place {
  pid: number;
}

export async function placeOf(host: LabHost, container: string): Promise<Place> {
  return { pid: (await host.inspect(container)).State.Pid };
}

export function inside<T>({ pid }: Place, work: () => T): T {
  return inNetworkNamespace(`/proc/${pid}/ns/net`, work);
}

/** Connects from the namespace's usual address. */
export function dial(place: Place, address: string, port: number): Socket {
  const fd = inside(place, () => {
    const { fd } = openBound(address.includes(':') ? '::' : '0.0.0.0');
    startConnecting(fd, address, port);
    return fd;
  });
  return new Socket({ fd, readable: true, writable: true });
}

/** Answers each request with the client's address, followed by as many bytes as the header `size` asks for. */
export class Mirror implements Disposable {
  /** Paths of all requests. */
  readonly seen: string[] = [];
  readonly #servers: Server[];

  constructor(place: Place, port: number, addresses = ['0.0.0.0', '::']) {
    this.#servers = addresses.map((address) => {
      const server = createServer({ keepAliveTimeout: 0 }, (incoming, answer) => {
        this.seen.push(incoming.url ?? '');
        const padding = ' '.repeat(Number(incoming.headers['size'] ?? 0));
        incoming.resume().on('end', () => answer.end(`${incoming.socket.remoteAddress}${padding}`));
      });
      return server.listen({ fd: inside(place, () => openServer(address, port, 'TCP')) });
    });
  }

  [Symbol.dispose](): void {
    for (const server of this.#servers) server.close().closeAllConnections();
  }
}

/** Sends all its requests on one connection. */
export class Client implements Disposable {
  readonly socket: Socket;
  readonly #agent = new Agent({ keepAlive: true, maxSockets: 1 });

  constructor(place: Place, address: string, port: number) {
    this.socket = dial(place, address, port).on('error', () => {});
    Object.assign(this.#agent, { createConnection: () => this.socket });
  }

  /** Resolves to status and body, or to the code of an error. `size` bytes are sent and received in addition. */
  async get(path: string, size = 0): Promise<string> {
    // a delayed acknowledgement can get the reset before the request does
    const failure: NodeJS.ErrnoException | null = this.socket.errored;
    if (this.socket.destroyed) return failure?.code ?? 'closed';
    const headers = { size, 'content-length': size };
    const outgoing = request({ path, headers, agent: this.#agent, signal: AbortSignal.timeout(20_000) });
    try {
      const [answer] = await once(outgoing.end(Buffer.alloc(size)), 'response');
      const body = Buffer.concat(await answer.toArray()).toString();
      return `${answer.statusCode} ${body.trim().split('\r\n', 1)[0]}`;
    } catch (error) {
      return String((error as NodeJS.ErrnoException).code);
    }
  }

  [Symbol.dispose](): void {
    this.socket.destroy();
  }
}
