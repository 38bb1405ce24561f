/**
 * An AF_PACKET socket, which Node lacks. It sends ready-made Ethernet frames through a device, and receives nothing.
 * weir uses it to tell the local network that an address has moved to this host, and to send probes through its tunnel
 * to other hosts.
 */
import { closeSync } from 'node:fs';
import { deviceTitle, lastErrno, libc } from '../ebpf/libbpf.ts';
import { KernelError } from '../failure.ts';
import { SOCK_CLOEXEC, SOCK_NONBLOCK, SOL_SOCKET } from '../netlink/socket-address.ts';

const AF_PACKET = 17;
const SOCK_RAW = 3;
const SO_SNDBUFFORCE = 32;
/**
 * The size of the send buffer. It is large, because frames count against it while they wait for the MAC address of a
 * machine that is down.
 */
const SEND_BUFFER = 2 ** 24;
/** ENOBUFS: a program or a queue has dropped the frame. */
const DROPPED = -105;

export class PacketSocket implements Disposable {
  readonly #fd: number;

  /** Opens a socket for a device. Throws KernelError. */
  constructor(ifindex: number) {
    this.#fd = libc().socket(AF_PACKET, SOCK_RAW | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
    if (this.#fd < 0) throw new KernelError('open a packet socket', lastErrno());
    const size = Buffer.alloc(4);
    size.writeUInt32LE(SEND_BUFFER);
    libc().setsockopt(this.#fd, SOL_SOCKET, SO_SNDBUFFORCE, size, size.length);
    const device = Buffer.alloc(20); // struct sockaddr_ll
    device.writeUInt16LE(AF_PACKET);
    device.writeUInt32LE(ifindex, 4);
    if (libc().bind(this.#fd, device, device.length) === 0) return;
    const errno = lastErrno();
    const error = new KernelError(`bind a packet socket to ${deviceTitle(ifindex)}`, errno);
    closeSync(this.#fd);
    throw error;
  }

  /**
   * Sends a frame. Throws KernelError if the device does not take it. A frame that a program or a queue drops is not an
   * error.
   */
  send(frame: Buffer): void {
    if (libc().send(this.#fd, frame, frame.length, 0) >= 0) return;
    const errno = lastErrno();
    if (errno !== DROPPED) throw new KernelError('send a frame', errno);
  }

  [Symbol.dispose](): void {
    closeSync(this.#fd);
  }
}
