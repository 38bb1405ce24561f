/**
 * Reads copies of the UDP datagrams from one address through a raw socket, after they have passed the firewall. `weir
 * health` and the check before a host joins a cluster use it to test whether the tunnel's UDP ports are reachable. They
 * cannot bind these ports, because the tunnel may already have them.
 */
import { closeSync } from 'node:fs';
import { ipFamily, UDP } from '../../core/index.ts';
import { KernelError } from '../failure.ts';
import { lastErrno, libc } from '../ebpf/libbpf.ts';
import { AF_INET, AF_INET6, SOCK_CLOEXEC, SOCK_NONBLOCK, socketAddress } from '../netlink/socket-address.ts';

const SOCK_RAW = 3;
const UDP_HEADER = 8;

export class UdpTap implements Disposable {
  readonly #fd: number;
  readonly #hasIpHeader: boolean;

  /** Starts to collect the datagrams from an address. Throws KernelError, for example without CAP_NET_RAW. */
  constructor(source: string) {
    this.#hasIpHeader = ipFamily(source) === 4;
    const type = SOCK_RAW | SOCK_CLOEXEC | SOCK_NONBLOCK;
    this.#fd = libc().socket(this.#hasIpHeader ? AF_INET : AF_INET6, type, UDP);
    if (this.#fd < 0) throw new KernelError('open a raw socket', lastErrno());
    const from = socketAddress(source, 0);
    if (libc().connect(this.#fd, from, from.length) === 0) return;
    const error = new KernelError(`read datagrams from ${source}`, lastErrno());
    closeSync(this.#fd);
    throw error;
  }

  /** Returns the datagrams that have arrived since the last call. `port` is their destination port. Does not block. */
  read(): { port: number; payload: Buffer }[] {
    const datagrams = [];
    const packet = Buffer.alloc(2 ** 16);
    for (;;) {
      const length = libc().recv(this.#fd, packet, packet.length, 0);
      if (length < 0) return datagrams;
      const udp = packet.subarray(this.#hasIpHeader ? 4 * (packet[0]! & 0xf) : 0, length);
      if (udp.length >= UDP_HEADER)
        datagrams.push({ port: udp.readUInt16BE(2), payload: Buffer.from(udp.subarray(UDP_HEADER)) });
    }
  }

  [Symbol.dispose](): void {
    closeSync(this.#fd);
  }
}
