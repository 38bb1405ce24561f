/**
 * When a process of the host connects a UDP socket to a Kubernetes Service, weir's BPF programs replace the Service's
 * address with that of one backend (a pod). The socket keeps that address, so after the backend is gone, it would send
 * there for ever. This file finds such sockets and aborts them. Their process gets ECONNABORTED, and can connect again.
 */
import { describeError, ipFamily } from '../../../base/core/index.ts';
import type { Log } from '../../../base/core/index.ts';
import { connectedSockets } from '../../../bpf/index.ts';
import type { Maps, SocketRoute } from '../../../bpf/index.ts';
import { selectConnections } from '../../../base/kernel/index.ts';
import { PROTOCOL } from './port-frontends.ts';
import { ANY } from './port-table.ts';

/** Changes within this time are handled together, with one listing of all sockets. */
const GATHER_MS = 50;

export interface ConnectedSocketsOptions {
  bpffs: string;
  log: Log;
  maps: Pick<Maps, 'service' | 'backend'>;
}

export class ConnectedSockets {
  readonly #options: ConnectedSocketsOptions;
  #timer: NodeJS.Timeout | undefined;

  constructor(options: ConnectedSocketsOptions) {
    this.#options = options;
  }

  /** Compares the sockets with the maps soon. Call it after backends for UDP may have changed. */
  noteChange(): void {
    this.#timer ??= setTimeout(() => this.#endStale(), GATHER_MS).unref();
  }

  /** Cancels a pending comparison. The maps are not accessed afterwards. */
  close(): void {
    clearTimeout(this.#timer);
  }

  #endStale(): void {
    const { bpffs, log } = this.#options;
    this.#timer = undefined;
    try {
      const stale = new Map([...connectedSockets(bpffs)].filter(([, route]) => !this.#hasBackend(route)));
      // `selectConnections` aborts the sockets that it selects. A cookie is the kernel's unique number of a socket.
      if (stale.size > 0) selectConnections((_local, _remote, cookie) => stale.has(cookie), 'udp');
    } catch (error) {
      log.warn('sockets of the host keep a removed backend', { reason: describeError(error) });
    }
  }

  /**
   * Whether the Service's address and port (`frontend`) still lead to the backend that a socket was given. The backends
   * of a Service are in the map `backend`, at the positions 0 to `slots` - 1.
   */
  #hasBackend({ frontend, frontendPort, backend, backendPort }: SocketRoute): boolean {
    const { maps } = this.#options;
    const key = { address: frontend, port: frontendPort, protocol: PROTOCOL.udp };
    const service = maps.service.get(key) ?? maps.service.get({ ...key, address: ANY[ipFamily(frontend)] });
    if (service === undefined) return false;
    for (let position = 0; position < service.slots; position++) {
      const target = maps.backend.get({ service: service.id, slot: position });
      if (target?.address === backend && target.port === backendPort) return true;
    }
    return false;
  }
}
