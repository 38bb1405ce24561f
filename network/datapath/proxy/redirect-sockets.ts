/**
 * Opens the sockets with which the resolver serves the queries that the datapath redirects to its network namespace
 * (dns-redirect.ts), and with which it forwards them.
 */
import { closeSync } from 'node:fs';
import { createSocket, type SocketOptions } from 'node:dgram';
import { isIPv6, Socket } from 'node:net';
import { ipFamily, UDP } from '../../../base/core/index.ts';
import type { Maps } from '../../../bpf/index.ts';
import {
  type Datagrams,
  DatagramSocket,
  inNetworkNamespace,
  openBound,
  openServer,
  openUdpServers,
  startConnecting,
} from '../../../base/kernel/index.ts';

const DNS_PORT = 53;
/**
 * The number of sockets for each server. Node reads a few datagrams from each in turn, so one container cannot delay
 * the others.
 */
export const SOCKETS_PER_SERVER = 16;

/**
 * Skips the name lookup when sending. Clients are always IP addresses, and Node's lookup would wait for the next tick.
 */
const withoutLookup: SocketOptions['lookup'] = (address, _options, found) =>
  found(null, address, isIPv6(address) ? 6 : 4);

/** Returns the socket for a descriptor that is bound to `address`. */
export function wrapDatagrams(fd: number, address: string): Datagrams {
  return ipFamily(address) === 4
    ? new DatagramSocket(fd)
    : createSocket({ type: 'udp6', lookup: withoutLookup }).bind({ fd });
}

export class RedirectSockets {
  readonly #maps: Pick<Maps, 'direct' | 'query'>;
  readonly #path: string;

  /** `path` is that of the namespace. This deletes the exemptions for the sockets of an earlier process. */
  constructor(maps: Pick<Maps, 'direct' | 'query'>, path: string) {
    this.#maps = maps;
    this.#path = path;
    maps.direct.deleteAll([...maps.direct.entries()].map(([key]) => key));
  }

  /** Opens the sockets that receive UDP queries to one server, and send the answers from its address. */
  openDatagramsOf(server: string): Datagrams[] {
    const fds = inNetworkNamespace(this.#path, () => openUdpServers(server, DNS_PORT, SOCKETS_PER_SERVER));
    return fds.map((fd) => wrapDatagrams(fd, server).on('error', () => {}));
  }

  /** Returns the server of a query that a container has sent from this port. */
  serverOf({ address, port }: { address: string; port: number }): string | undefined {
    return this.#maps.query.get({ address, port, protocol: UDP });
  }

  /**
   * Opens a connection from a container to its DNS server, which is not redirected: policy, routes and addresses are
   * those of the container. `sandbox` is the path of its network namespace. Throws KernelError.
   */
  connect(sandbox: string, address: string, server: { host: string; port: number }): Socket {
    const { direct } = this.#maps;
    const { fd, port } = inNetworkNamespace(sandbox, () => openBound(address));
    const key = { address, port, protocol: 0 };
    try {
      direct.set(key, 0);
      startConnecting(fd, server.host, server.port);
    } catch (error) {
      closeSync(fd);
      direct.delete(key);
      throw error;
    }
    const socket = new Socket({ fd, readable: true, writable: true, allowHalfOpen: true }).setNoDelay(true);
    return socket.once('close', () => void direct.delete(key));
  }

  /**
   * Opens a UDP socket in a container whose queries are not redirected, as `connect` does for TCP. Call `release` when
   * it is closed. Throws KernelError.
   */
  openDirect(sandbox: string, address: string): { socket: Datagrams; release: () => void } {
    const { direct } = this.#maps;
    const { fd, port } = inNetworkNamespace(sandbox, () => openBound(address, 'UDP'));
    const key = { address, port, protocol: UDP };
    try {
      direct.set(key, 0);
    } catch (error) {
      closeSync(fd);
      throw error;
    }
    return { socket: wrapDatagrams(fd, address), release: () => void direct.delete(key) };
  }

  /**
   * Opens a UDP socket with the address of a container on one of Docker's bridges. Its queries enter the bridge at the
   * container's port, but the container sees neither them nor their answers (bpf/lib/bridge/dns.h). Throws KernelError.
   */
  openAtPort(address: string): Datagrams {
    return wrapDatagrams(
      inNetworkNamespace(this.#path, () => openServer(address, 0, 'UDP')),
      address,
    );
  }

  /** Opens a connection to a DNS server, as `openAtPort` does for UDP. Throws KernelError. */
  connectAtPort(address: string, server: string): Socket {
    const fd = inNetworkNamespace(this.#path, () => openServer(address, 0, 'TCP'));
    try {
      startConnecting(fd, server, DNS_PORT);
    } catch (error) {
      closeSync(fd);
      throw error;
    }
    return new Socket({ fd, readable: true, writable: true }).setNoDelay(true);
  }

  /** Redirects new connections of an address, which is the default, or lets them reach their server directly. */
  set(address: string, isRedirected: boolean): void {
    const { direct } = this.#maps;
    // The map `direct` lists what is not redirected. Port 0 stands for all connections of the address.
    const key = { address, port: 0, protocol: 0 };
    if (isRedirected) direct.delete(key);
    else direct.set(key, 0);
  }
}
