/**
 * Holds ports of the host by binding an unused socket to each. No other process can bind a held port, and the kernel does
 * not choose it for outgoing connections. weir needs this for published ports, which the datapath serves without any
 * listening socket.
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
const IPPROTO_IPV6 = 41;
const IPV6_V6ONLY = 26;
const TRUE = Buffer.from([1, 0, 0, 0]);
const FALSE = Buffer.alloc(4);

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
  if (libc().bind(fd, at, at.length) === 0) {
    // SO_REUSEADDR was only needed to bind; without it, other sockets cannot share the port
    if (reusesAddress) libc().setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, FALSE, 4);
    return fd;
  }
  const errno = lastErrno();
  closeSync(fd);
  return errno;
}

/** Returns the port for each address family. */
function splitByFamily(port: HostPort): HostPort[] {
  return port.hasBothFamilies === true ? [port, { ...port, address: '::' }] : [port];
}

/**
 * Holds a port until disposed. Throws KernelError EADDRINUSE if a socket uses the port, and EADDRNOTAVAIL if the host
 * does not have the address.
 */
export function holdPort(wanted: HostPort): Disposable {
  let fd = bindSocket(wanted, false);
  // if only closed connections (TIME_WAIT) use the port, binding works with SO_REUSEADDR
  if (fd === -ERRNO.EADDRINUSE && wanted.protocol === 'tcp' && !splitByFamily(wanted).some(isPortUsed))
    fd = bindSocket(wanted, true);
  if (fd < 0) throw new KernelError(`hold ${wanted.protocol} port ${wanted.port} of ${wanted.address}`, fd);
  let open = true;
  return {
    [Symbol.dispose]() {
      if (open) closeSync(fd);
      open = false;
    },
  };
}
