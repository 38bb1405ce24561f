/**
 * Finds firewalls and too small MTUs between this host and another one. It tests whether TCP ports accept connections,
 * and which sizes of UDP datagram arrive at the ports of the tunnel that carries containers' packets: one host runs
 * `sendDatagrams`, while the other collects them with `Arrivals`. The check before `weir cluster join` (join-check.ts)
 * and `weir health` use these tests.
 */
import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { connect, createServer } from 'node:net';
import type { Socket } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import { distantTimeout, ipFamily, monotonicClock } from '../../base/core/index.ts';
import { UdpTap } from '../../base/kernel/index.ts';

/** UDP ports for packets of containers: that of VXLAN, and with encryption those of the two WireGuard devices. */
export const UDP_PORTS = { clear: [8472], encrypted: [8473, 8474] } as const;
/** "refused": nothing listens, or a firewall rejects. "blocked": no answer, or the host is not reachable. */
export type PortState = 'open' | 'refused' | 'blocked';

/** Time for an answer. TCP repeats its SYN once within it. */
const WAIT_MS = 1_500;
const ROUND_MS = 100;
/** Bytes of the IP and UDP headers. */
const HEADERS = { 4: 28, 6: 48 } as const;
/** Usual MTUs, with which the check finds out how large packets may be. */
const SIZES = [8950, 1500, 1492, 1480, 1460, 1450, 1420, 1400, 1380, 1350, 1300, 1280, 1000, 576, 128];

/**
 * Waits until a socket emits `event`, closes it, and returns the state of its port. A port counts as open once TCP has
 * connected, even if the TLS handshake then fails.
 */
export async function connectionOutcome(
  socket: Socket,
  event = 'connect',
  roundTripMs = 0,
): Promise<PortState> {
  let isConnected = false;
  socket.once('connect', () => (isConnected = true));
  try {
    await once(socket, event, { signal: AbortSignal.timeout(distantTimeout(WAIT_MS, roundTripMs)) });
    socket.on('error', () => {}).destroySoon();
    return 'open';
  } catch (error) {
    socket.on('error', () => {}).destroy();
    if ((error as { code?: string }).code === 'ECONNREFUSED') return 'refused';
    return isConnected ? 'open' : 'blocked';
  }
}

export function probePort(host: string, port: number, roundTripMs = 0): Promise<PortState> {
  return connectionOutcome(connect({ host, port }), 'connect', roundTripMs);
}

/** Accepts and closes connections until the returned function is called. Ignores ports that are in use. */
export async function listenOn(ports: readonly number[]): Promise<() => void> {
  const servers = ports.map((port) => createServer((socket) => socket.destroy()).listen(port));
  await Promise.allSettled(servers.map((server) => once(server, 'listening')));
  return () => servers.forEach((server) => server.close());
}

export interface Exchange {
  /** Address of the other host. */
  address: string;
  /** Marks the datagrams. It begins with a zero byte, so that they are valid neither for VXLAN nor for WireGuard. */
  mark: Buffer;
  ports: readonly number[];
  /** Size of the largest IP packet. */
  mtu: number;
}

/**
 * Sends packets up to a size to UDP ports of a host until `signal` aborts. The kernel forbids routers to fragment
 * them, until one reports a smaller MTU.
 */
export async function sendDatagrams(
  { address, mark, ports, mtu }: Exchange,
  signal: AbortSignal,
): Promise<void> {
  const family = ipFamily(address);
  const socket = createSocket(`udp${family}`).on('error', () => {});
  const sizes = [mtu, ...SIZES.filter((size) => size < mtu)];
  // `Buffer.concat` pads the mark with zeros up to the given length.
  const payloads = sizes.map((size) => Buffer.concat([mark], size - HEADERS[family]));
  while (!signal.aborted) {
    for (const port of ports) for (const payload of payloads) socket.send(payload, port, address, () => {});
    await sleep(ROUND_MS);
  }
  socket.close();
}

/**
 * Collects the packets of `sendDatagrams` from a host, whether this host has a tunnel on these ports or not. It captures
 * them with a `UdpTap` instead of binding the ports.
 */
export class Arrivals implements Disposable {
  readonly #exchange: Omit<Exchange, 'mtu'>;
  readonly #tap: UdpTap;

  constructor(exchange: Omit<Exchange, 'mtu'>) {
    this.#exchange = exchange;
    this.#tap = new UdpTap(exchange.address);
  }

  /** Returns the size of the largest packet for each port, or 0 if none has arrived. Waits a moment for those of size `mtu`. */
  async largest(mtu: number): Promise<number[]> {
    const { address, mark, ports } = this.#exchange;
    const sizes = ports.map(() => 0);
    for (const end = monotonicClock.now() + WAIT_MS; ; await sleep(ROUND_MS / 2)) {
      for (const { port, payload } of this.#tap.read()) {
        const index = ports.indexOf(port);
        if (index >= 0 && mark.equals(payload.subarray(0, mark.length)))
          sizes[index] = Math.max(sizes[index]!, payload.length + HEADERS[ipFamily(address)]);
      }
      if (sizes.every((size) => size >= mtu) || monotonicClock.now() > end) return sizes;
    }
  }

  [Symbol.dispose](): void {
    this.#tap[Symbol.dispose]();
  }
}
