/**
 * Accepts connections on a listening socket, and reads their data without removing it from the socket (MSG_PEEK). Node
 * can do neither. The socket on which dockerd calls weir's network plugin needs this: if the agent dies, a call that is
 * still in its socket can be read by the restarted agent.
 */
import { lastErrno, libc, onReadable } from '../ebpf/libbpf.ts';
import { KernelError } from '../failure.ts';
import { SOCK_CLOEXEC } from '../netlink/socket-address.ts';

const MSG_PEEK = 0x2;
const MSG_DONTWAIT = 0x40;
const POLLHUP = 0x10;

/** Maximum size that `peekSocket` returns. Sockets hold at least twice as much by default. */
export const PEEK_BYTES = 64 << 10;
const received = Buffer.allocUnsafeSlow(PEEK_BYTES);

/** Passes each new connection of a listening socket to `onConnection`, which has to close it. */
export function acceptConnections(listener: number, onConnection: (fd: number) => void): Disposable {
  return onReadable(listener, () => {
    const fd = libc().accept4(listener, null, null, SOCK_CLOEXEC);
    if (fd >= 0) onConnection(fd); // otherwise, the client has closed it
  });
}

/** Returns whether the peer has closed a connection. */
export function isHungUp(fd: number): boolean {
  const descriptor = Buffer.alloc(8); // struct pollfd
  descriptor.writeInt32LE(fd);
  if (libc().poll(descriptor, 1, 0) < 0) throw new KernelError('poll a connection', lastErrno());
  return (descriptor.readInt16LE(6) & POLLHUP) !== 0;
}

/** Returns a copy of the data that a socket has received, and leaves it there. */
export function peekSocket(fd: number): Buffer {
  const size = libc().recv(fd, received, PEEK_BYTES, MSG_PEEK | MSG_DONTWAIT);
  return Buffer.from(received.subarray(0, Math.max(0, size)));
}

/** Removes data from a socket that `peekSocket` has returned. */
export function discardReceived(fd: number, size: number): void {
  if (size > 0) libc().recv(fd, received, size, MSG_DONTWAIT);
}
