/**
 * A UDP socket with which the agent finds out the cookie of the host's network namespace. A cookie is the kernel's
 * unique number for a namespace or a socket. The BPF programs for sockets run for all processes, and need the
 * namespace's cookie to tell the host's sockets from those of containers.
 *
 * The agent writes this socket's own cookie into a map, and connects the socket. The BPF program for `connect`
 * recognizes the socket, and writes the cookie of its namespace into that map (bpf/loader/sockets.ts).
 */
import { closeSync } from 'node:fs';
import { KernelError } from '../failure.ts';
import { lastErrno, libc } from '../ebpf/libbpf.ts';
import { AF_INET, SOCK_CLOEXEC, SOCK_DGRAM, socketAddress, SOL_SOCKET } from '../netlink/socket-address.ts';

const SO_COOKIE = 57;
/** The port of the discard protocol. */
const DISCARD = 9;

export class ProbeSocket implements Disposable {
  readonly #fd: number;
  /** The kernel's unique number of the socket. */
  readonly cookie: bigint;

  constructor() {
    this.#fd = libc().socket(AF_INET, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    if (this.#fd < 0) throw new KernelError('open a socket', lastErrno());
    const value = Buffer.alloc(8);
    const size = Buffer.from([8, 0, 0, 0]); // the length of `value`, as a little-endian socklen_t
    if (libc().getsockopt(this.#fd, SOL_SOCKET, SO_COOKIE, value, size) < 0) {
      const error = new KernelError('read the cookie of a socket', lastErrno());
      closeSync(this.#fd);
      throw error;
    }
    this.cookie = value.readBigUInt64LE();
  }

  /** Connects the socket. A datagram socket sends nothing for this. */
  connect(): void {
    const to = socketAddress('127.0.0.1', DISCARD);
    if (libc().connect(this.#fd, to, to.length) < 0) throw new KernelError('connect a socket', lastErrno());
  }

  [Symbol.dispose](): void {
    closeSync(this.#fd);
  }
}
