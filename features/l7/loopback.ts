/**
 * Leads a container's connections to the host's loopback device through HAProxy, so that L7 rules hold for a port of
 * `weir.localhost` too. The datapath never sees these connections: the agent accepts them inside the container
 * (features/sandbox/localhost.ts). So the agent also chooses their slot, and carries the allowed requests from the
 * proxy to the server. haproxy/loopback-config.ts shows the way.
 */
import { chmodSync, closeSync, existsSync, openSync, renameSync, rmSync } from 'node:fs';
import { connect, createServer, type Server, type Socket } from 'node:net';
import { join } from 'node:path';
import { addressBytes } from '../../base/core/index.ts';
import { RESERVED } from '../../base/identity/index.ts';
import { LOOPBACK, relayedListener } from './haproxy/loopback-config.ts';
import { mapName } from './haproxy/maps.ts';
import { type RequestRecord, SLOTS, type SocketAddress } from './engine.ts';
import { workFolder } from '../../base/process/index.ts';
import type { SlotDatapath } from './slot-map.ts';

/** A connection of a container to a port of the host's loopback device. */
export interface LoopbackConnection {
  slot: number;
  client: SocketAddress;
  port: number;
  /** Gets each connection that the proxy opens for allowed requests, and must relay it to the server. */
  onAllowed: (socket: Socket) => void;
}

/** The start of a header of the PROXY protocol 2, with the command that it describes a relayed connection. */
const SIGNATURE = Buffer.from('\r\n\r\n\0\r\nQUIT\n!');
const TCP_OVER = { ipv4: 0x11, ipv6: 0x21 };
const UNIQUE_ID = 0x05;
/** Matches the header of the PROXY protocol 1. The groups are the source address, the source port and the destination port. */
const FROM_PROXY = /^PROXY TCP[46] (\S+) \S+ (\d+) (\d+)\r\n/;
const MAX_HEADER = 108;

/**
 * Returns the slot that checks a container's requests to a port of the host. Returns undefined if the port has no HTTP
 * rules, if they need TLS to the server, or if the proxy does not have them.
 */
export function loopbackSlot(
  { object, enforcement: { requests }, audit }: SlotDatapath,
  owner: { identity: number; audit?: boolean | undefined },
  port: number,
): number | undefined {
  const egress = requests.egressSet(owner.identity, RESERVED.host, port);
  const filter = requests.sets.get(egress);
  if (filter?.kind !== 'http' || filter.originatingTLS !== undefined) return undefined;
  const egressAudited = Number(audit || owner.audit === true);
  const slot = object.maps.slot.get({ egress, ingress: 0, egressAudited, ingressAudited: 0 });
  return slot !== undefined && slot < SLOTS.http.first + SLOTS.http.count ? slot : undefined;
}

export class LoopbackProxy {
  readonly #folder: string;
  /** The open connections, by their client and port. The proxy reaches a server only for one of these. */
  readonly #connections = new Map<string, LoopbackConnection & { socket: Socket }>();
  /** The agent's listener, and a descriptor of `#folder`, whose own path may be too long for a socket. */
  #listener: { server: Server; folder: number } | undefined;

  /** `folder` is that of HAProxy's engine. */
  constructor(folder: string) {
    this.#folder = folder;
  }

  /** Returns the socket to which the client's bytes must go. Throws if HAProxy has never run. */
  connect(connection: LoopbackConnection): Socket {
    const { slot, client, port } = connection;
    const path = join(workFolder(this.#listen()), `${relayedListener(mapName('http', slot))}.sock`);
    const socket = connect({ path, allowHalfOpen: true });
    const key = `${client.address} ${client.port} ${port}`;
    this.#connections.set(key, { ...connection, socket });
    socket.on('close', () => this.#connections.get(key)?.socket === socket && this.#connections.delete(key));
    socket.write(proxyHeader(connection));
    return socket;
  }

  /** Ends a client's other connections to a port, after a denial that leaves it waiting (haproxy/mcp-streams.ts). */
  endStreams({ client, server }: RequestRecord): void {
    if (server.address !== '127.0.0.1' && server.address !== '::1') return;
    for (const { client: other, port, socket } of this.#connections.values())
      if (other.address === client.address && other.port !== client.port && port === server.port)
        socket.destroy(new Error('the session has ended')); // The relay passes only errors on.
  }

  close(): void {
    if (this.#listener === undefined) return;
    this.#listener.server.close();
    closeSync(this.#listener.folder);
    this.#listener = undefined;
  }

  /** Listens for the proxy, unless it does already. Returns a short path of the engine's folder. */
  #listen(): string {
    const path = join(workFolder(this.#folder), `${LOOPBACK}.sock`);
    if (this.#listener !== undefined && existsSync(path)) return `/proc/self/fd/${this.#listener.folder}`;
    this.close();
    const folder = openSync(this.#folder, 'r');
    const server = createServer({ allowHalfOpen: true }, (socket) => this.#accept(socket));
    this.#listener = { server, folder };
    // The socket gets its mode outside the working folder, where the proxy could put a link in its place.
    const temporary = `/proc/self/fd/${folder}/${LOOPBACK}.tmp`;
    rmSync(temporary, { force: true });
    server.on('error', () => {}).listen(temporary);
    chmodSync(temporary, 0o666);
    renameSync(temporary, path);
    return `/proc/self/fd/${folder}`;
  }

  /** Reads the header of a connection from the proxy, and hands the rest over. HAProxy sends the header in one piece. */
  #accept(socket: Socket): void {
    socket.on('error', () => socket.destroy()).once('end', () => socket.bytesRead === 0 && socket.destroy());
    socket.once('data', (data: Buffer) => {
      const [header = '', ...key] = FROM_PROXY.exec(data.toString('latin1', 0, MAX_HEADER)) ?? [];
      const connection = this.#connections.get(key.join(' '));
      if (connection === undefined) return void socket.destroy();
      socket.pause().unshift(data.subarray(header.length));
      connection.onAllowed(socket);
    });
  }
}

function proxyHeader({ slot, client, port }: LoopbackConnection): Buffer {
  const isIpv6 = client.address.includes(':');
  const bytes = (address: string): Buffer => addressBytes(address).subarray(isIpv6 ? 0 : -4);
  const short = (number: number): Buffer => Buffer.of(number >> 8, number & 0xff);
  const id = Buffer.from(String(slot));
  const content = Buffer.concat([
    ...[bytes(client.address), bytes(isIpv6 ? '::1' : '127.0.0.1'), short(client.port), short(port)],
    ...[Buffer.of(UNIQUE_ID), short(id.length), id],
  ]);
  const family = Buffer.of(isIpv6 ? TCP_OVER.ipv6 : TCP_OVER.ipv4);
  return Buffer.concat([SIGNATURE, family, short(content.length), content]);
}
