/**
 * A connected UDP socket of the host has the address of its backend, so it cannot move to another one. When the backend is
 * removed, its process gets ECONNABORTED, and can connect again.
 */
import { describeError } from '../../base/index.ts';
import type { Log } from '../../base/index.ts';
import { frontendOfSocket } from '../../bpf/index.ts';
import { selectConnections } from '../../kernel/index.ts';
import type { BalancedPort } from './balanced-port.ts';

/** The changes of this time share one listing of all sockets. */
const GATHER_MS = 50;

function portsOf({ addresses, port, hostPorts, external = [], floating = [] }: BalancedPort): number[] {
  return [
    ...(addresses.length > 0 ? [port] : []),
    ...hostPorts,
    ...[...external, ...floating].map((each) => each.port),
  ];
}

export class ConnectedSockets {
  readonly #bpffs: string;
  readonly #log: Log;
  /** "ADDRESS PORT" of removed backends → the ports that have led to them. */
  readonly #removed = new Map<string, number[]>();

  constructor({ bpffs, log }: { bpffs: string; log: Log }) {
    this.#bpffs = bpffs;
    this.#log = log;
  }

  /** Call it after a port has changed or was removed. */
  follow(before: BalancedPort, now: BalancedPort | undefined): void {
    if (!before.isKubernetes || before.protocol !== 'udp') return;
    const isWaiting = this.#removed.size > 0;
    const kept = new Set(now?.backends.map(({ address, port }) => `${address} ${port}`));
    for (const { address, port } of before.backends) {
      const name = `${address} ${port}`;
      if (!kept.has(name)) this.#removed.set(name, [...(this.#removed.get(name) ?? []), ...portsOf(before)]);
    }
    if (!isWaiting && this.#removed.size > 0) setTimeout(() => this.#end(), GATHER_MS).unref();
  }

  #end(): void {
    try {
      selectConnections((_, remote, socket) => {
        const address = remote.address.replace(/^::ffff:(?=.*\.)/, '');
        const ports = this.#removed.get(`${address} ${remote.port}`);
        return (
          ports?.includes(frontendOfSocket(this.#bpffs, { socket, address, port: remote.port })?.port ?? 0) ??
          false
        );
      }, 'udp');
    } catch (error) {
      this.#log.warn('sockets of the host keep a removed backend', { reason: describeError(error) });
    }
    this.#removed.clear();
  }
}
