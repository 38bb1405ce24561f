/**
 * Forwards the UDP queries of containers without DNS rules, which the resolver gets only to check them against block
 * lists. Each leaves unchanged from a new socket in the container's own network namespace. So the container's policy
 * and routes apply, the server sees the container as its client, and the datapath reports the answer.
 */
import type { Datagrams } from '../../../base/kernel/index.ts';
import { failureResponse, truncate } from './message.ts';
import { orIgnore, type QueryEnds } from './name-rules.ts';
import { LARGEST, ServerSocket, TIMEOUT_MS } from './upstream.ts';

/** Limits the open queries of one container, so that it cannot use up the sockets. A further one replaces the oldest. */
export const MAX_RELAYED = 512;

/** Opens a socket in a container. If that has ended, it throws or returns undefined. */
type Open = (client: string) => { socket: Datagrams; release: () => void } | undefined;

export class Relay {
  readonly #open: Open;
  /** The functions that end the open queries, by the container's address, the oldest first. */
  readonly #queries = new Map<string, Set<() => void>>();

  constructor(open: Open) {
    this.#open = open;
  }

  /** Sends a query. There may be no response. */
  send(query: Buffer, { client, server }: QueryEnds, reply: (response: Buffer) => void): void {
    const opened = this.#open(client.address);
    if (opened === undefined) return;
    const open = this.#queries.get(client.address) ?? new Set();
    if (open.size >= MAX_RELAYED) open.values().next().value?.();
    let socket: ServerSocket | undefined = undefined;
    const end = (): void => {
      if (!open.delete(end)) return;
      if (open.size === 0) this.#queries.delete(client.address);
      clearTimeout(timer);
      orIgnore(opened.release);
      (socket ?? opened.socket).close();
    };
    const finish = (response: Buffer): void => {
      orIgnore(() => reply(response.length > LARGEST ? truncate(response) : response));
      end();
    };
    const timer = setTimeout(end, TIMEOUT_MS).unref();
    this.#queries.set(client.address, open.add(end));
    socket = new ServerSocket({
      socket: opened.socket,
      server: server.address,
      port: server.port,
      onMessage: finish,
      onFailure: () => finish(failureResponse(query)),
    });
    socket.send(query);
  }

  close(): void {
    for (const open of this.#queries.values()) for (const end of open) end();
  }
}
