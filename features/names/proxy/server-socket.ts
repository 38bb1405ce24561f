import type { Socket } from 'node:dgram';

export interface ServerSocketOptions {
  /** A new socket. It is closed with this object. */
  socket: Socket;
  server: string;
  port: number;
  onMessage: (message: Buffer) => void;
  /** Called when no server runs at the address. */
  onFailure: () => void;
}

/** A socket that is connected to a DNS server: the kernel drops datagrams of others, and reports that no server runs. */
export class ServerSocket {
  readonly #options: ServerSocketOptions;
  /** Messages from before the socket was connected. */
  #unsent: Buffer[] | undefined = [];
  #isClosed = false;

  constructor(options: ServerSocketOptions) {
    this.#options = options;
    const { onFailure, onMessage, port, server, socket } = options;
    socket.on('error', onFailure).on('message', onMessage).connect(port, server);
    socket.once('connect', () => {
      const messages = this.#unsent ?? [];
      this.#unsent = undefined;
      for (const message of messages) this.send(message);
    });
  }

  send(message: Buffer): void {
    const { onFailure, socket } = this.#options;
    if (this.#isClosed) return;
    if (this.#unsent !== undefined) this.#unsent.push(message);
    else socket.send(message, (error) => (error ? onFailure() : undefined));
  }

  /** Idempotent. */
  close(): void {
    if (!this.#isClosed) this.#options.socket.close();
    this.#isClosed = true;
  }
}
