/**
 * Holds ports of the host by binding an unused socket to each. No other process can bind a held port, and the kernel does
 * not choose it for outgoing connections. weir needs this for published ports, which the datapath serves without any
 * socket.
 *
 * WSL, Lima and Colima forward a TCP port to the desktop only if a socket listens on it, so these sockets listen. They
 * must never get a connection, because the clients of a service without backends would hang instead of being refused.
 * So each is bound to a device that does not exist.
 */
import { ipFamily } from '../../core/index.ts';
import { closeSync } from 'node:fs';
import { ERRNO, KernelError } from '../failure.ts';
import { lastErrno, libc } from '../ebpf/libbpf.ts';
import { type HostPort, isPortUsed } from './port-user.ts';
import {
  AF_INET,
  AF_INET6,
  SOCK_CLOEXEC,
  SOCK_DGRAM,
  SOCK_STREAM,
  socketAddress,
  SOL_SOCKET,
} from '../netlink/socket-address.ts';

/** Socket options, from the kernel's headers. */
const SO_REUSEADDR = 2;
const SO_BINDTOIFINDEX = 62;
const IPPROTO_IPV6 = 41;
const IPV6_V6ONLY = 26;
const TRUE = Buffer.from([1, 0, 0, 0]);
const FALSE = Buffer.alloc(4);
/** The highest index that a device can have. */
const NO_DEVICE = Buffer.from([0xff, 0xff, 0xff, 0x7f]);

/** Returns false if it fails. The device is set after `bind`, which would otherwise ignore sockets on other devices. */
function listenIfTcp(fd: number, { protocol }: HostPort): boolean {
  if (protocol !== 'tcp') return true;
  return (
    libc().setsockopt(fd, SOL_SOCKET, SO_BINDTOIFINDEX, NO_DEVICE, 4) === 0 && libc().listen(fd, 0) === 0
  );
}

/** Returns the descriptor of a bound socket, or a negative errno. `reusesAddress` binds it with SO_REUSEADDR. */
function bindSocket(wanted: HostPort, reusesAddress: boolean): number {
  const { port, protocol, hasBothFamilies = false } = wanted;
  const address = hasBothFamilies ? '::' : wanted.address;
  const isIpv4 = ipFamily(address) === 4;
  const type = (protocol === 'tcp' ? SOCK_STREAM : SOCK_DGRAM) | SOCK_CLOEXEC;
  const fd = libc().socket(isIpv4 ? AF_INET : AF_INET6, type, 0);
  if (fd < 0) return lastErrno();
  if (!isIpv4) libc().setsockopt(fd, IPPROTO_IPV6, IPV6_V6ONLY, hasBothFamilies ? FALSE : TRUE, 4);
  if (reusesAddress) libc().setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, TRUE, 4);
  const at = socketAddress(address, port);
  if (libc().bind(fd, at, at.length) === 0 && listenIfTcp(fd, wanted)) {
    // SO_REUSEADDR was only needed to bind and listen; without it, other sockets cannot share the port
    if (reusesAddress) libc().setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, FALSE, 4);
    return fd;
  }
  const errno = lastErrno();
  closeSync(fd);
  return errno;
}

/**
 * Returns the sockets that a port needs. TCP gets one for each family, because WSL forwards a socket for both only to
 * the desktop's ::1, and not to its 127.0.0.1.
 */
function socketsFor(wanted: HostPort): HostPort[] {
  const { hasBothFamilies, ...port } = wanted;
  return hasBothFamilies === true && port.protocol === 'tcp' ? [port, { ...port, address: '::' }] : [wanted];
}

/** Returns the descriptors of all sockets of a port, or a negative errno. */
function bindAll(wanted: HostPort, reusesAddress: boolean): number[] | number {
  const fds = socketsFor(wanted).map((socket) => bindSocket(socket, reusesAddress));
  const errno = fds.find((fd) => fd < 0);
  if (errno !== undefined) for (const fd of fds) if (fd >= 0) closeSync(fd);
  return errno ?? fds;
}

/**
 * Holds a port until disposed. Throws KernelError EADDRINUSE if a socket uses the port, and EADDRNOTAVAIL if the host
 * does not have the address.
 */
export function holdPort(wanted: HostPort): Disposable {
  let fds = bindAll(wanted, false);
  // if only closed connections (TIME_WAIT) use the port, binding works with SO_REUSEADDR
  if (fds === -ERRNO.EADDRINUSE && wanted.protocol === 'tcp' && !isPortUsed(wanted))
    fds = bindAll(wanted, true);
  if (typeof fds === 'number')
    throw new KernelError(`hold ${wanted.protocol} port ${wanted.port} of ${wanted.address}`, fds);
  return {
    [Symbol.dispose]() {
      for (const fd of fds.splice(0)) closeSync(fd);
    },
  };
}
