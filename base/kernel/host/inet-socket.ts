/**
 * Opens TCP and UDP sockets with options that Node does not offer, for weir's DNS and L7 proxies. For example, a
 * transparent socket accepts packets for addresses that the host does not have. The functions return descriptors, which
 * Node can use.
 */
import { closeSync } from 'node:fs';
import type { Socket } from 'node:net';
import { ipFamily } from '../../core/index.ts';
import type { Family } from '../../core/index.ts';
import { ERRNO, KernelError } from '../failure.ts';
import { lastErrno, libc, writePointer } from '../ebpf/libbpf.ts';
import {
  AF_INET,
  AF_INET6,
  SOCK_CLOEXEC,
  SOCK_DGRAM,
  SOCK_NONBLOCK,
  SOCK_STREAM,
  socketAddress,
} from '../netlink/socket-address.ts';
import { socketDescriptor } from './peer-credentials.ts';

export type Transport = 'TCP' | 'UDP';

const TYPE = { TCP: SOCK_STREAM, UDP: SOCK_DGRAM } as const;
const TRUE = Buffer.from([1, 0, 0, 0]);
/** Level and number of socket options: IP_TRANSPARENT, or IPV6_TRANSPARENT and IPV6_V6ONLY. */
const TRANSPARENT = {
  4: [[0, 19]],
  6: [
    [41, 75],
    [41, 26],
  ],
} as const;
const REUSE_ADDRESS = [1, 2] as const;
const REUSE_PORT = [1, 15] as const;
const SOL_SOCKET = 1;
const F_DUPFD_CLOEXEC = 1030;
const HIGH_DESCRIPTOR = 8192;
const BACKLOG = 511;
const SO_LINGER = 13;
const SO_ATTACH_REUSEPORT_CBPF = 51;
const SO_RCVBUFFORCE = 33;
/** Space for 1,000 DNS queries, with the kernel's overhead. */
const RECEIVE_BUFFER = 2 ** 19;
/** Offset of the last four bytes of the source address in an IP packet. */
const SOURCE_AT = { 4: 12, 6: 20 } as const;
const UNSPECIFIED = { 4: '0.0.0.0', 6: '::' } as const;

function open(family: Family, transport: Transport): number {
  const type = TYPE[transport] | SOCK_CLOEXEC | SOCK_NONBLOCK;
  return libc().socket(family === 4 ? AF_INET : AF_INET6, type, 0);
}

/** Returns the descriptor if `setUp` succeeds. Otherwise closes it and throws KernelError. */
function checked(fd: number, action: string, setUp: () => boolean): number {
  if (fd >= 0 && setUp()) return fd;
  const error = new KernelError(action, lastErrno());
  if (fd >= 0) closeSync(fd);
  throw error;
}

/**
 * Binds a socket to a port of every address of a family that is routed to it, whether the host has it or not, and returns
 * its descriptor. Accepted connections have the address that the client has connected to.
 */
export function openAnyAddress(family: Family, port: number, transport: Transport = 'TCP'): number {
  return openServer(UNSPECIFIED[family], port, transport);
}

/** Binds a socket to a port of an address, whether the host has it or not, and returns its descriptor. */
export function openServer(address: string, port: number, transport: Transport): number {
  // SO_REUSEADDR lets TCP bind while closed connections (TIME_WAIT) still use the port.
  return bindServer(address, port, transport, transport === 'TCP' ? [REUSE_ADDRESS] : []);
}

/** Makes a bound TCP socket queue connections, although no process accepts them yet. Returns its descriptor. */
export function listening(fd: number): number {
  return checked(fd, 'listen on a socket', () => libc().listen(fd, BACKLOG) === 0);
}

function bindServer(
  address: string,
  port: number,
  transport: Transport,
  reuse: (readonly [number, number])[],
): number {
  const family = ipFamily(address);
  const fd = open(family, transport);
  const at = socketAddress(address, port);
  const options = [...TRANSPARENT[family], ...reuse];
  return checked(
    fd,
    `bind ${transport} port ${port} of ${address}`,
    () =>
      options.every(([level, option]) => libc().setsockopt(fd, level, option, TRUE, 4) === 0) &&
      libc().bind(fd, at, at.length) === 0,
  );
}

/**
 * Binds several UDP sockets to a port of an address, and returns their descriptors. Each client always reaches the same
 * one, so a client that fills its buffer does not affect those of the others. The receive buffers are enlarged, so that
 * no datagram is lost while this process pauses.
 */
export function openUdpServers(address: string, port: number, count: number): number[] {
  const fds: number[] = [];
  try {
    while (fds.length < count) fds.push(bindServer(address, port, 'UDP', [REUSE_PORT]));
    distribute(fds[0]!, ipFamily(address), count);
    const size = Buffer.alloc(4);
    size.writeUInt32LE(RECEIVE_BUFFER);
    for (const fd of fds) libc().setsockopt(fd, SOL_SOCKET, SO_RCVBUFFORCE, size, 4);
    return fds;
  } catch (error) {
    for (const fd of fds) closeSync(fd);
    throw error;
  }
}

/** Attaches a classic BPF program that selects a socket of the group by the client's address. */
function distribute(fd: number, family: Family, count: number): void {
  const [loadWord, modulo, returnResult] = [0x20, 0x94, 0x16];
  const fromNetworkHeader = 2 ** 32 - 0x10_0000; // SKF_NET_OFF
  const program = [
    [loadWord, fromNetworkHeader + SOURCE_AT[family]],
    [modulo, count],
    [returnResult, 0],
  ] as const;
  const instructions = Buffer.alloc(8 * program.length); // struct sock_filter
  for (const [index, [code, value]] of program.entries()) {
    instructions.writeUInt16LE(code, 8 * index);
    instructions.writeUInt32LE(value, 8 * index + 4);
  }
  const descriptor = Buffer.alloc(16); // struct sock_fprog
  descriptor.writeUInt16LE(program.length);
  writePointer(descriptor, instructions, 8);
  const { length } = descriptor;
  if (libc().setsockopt(fd, SOL_SOCKET, SO_ATTACH_REUSEPORT_CBPF, descriptor, length) < 0)
    throw new KernelError('distribute datagrams over sockets', lastErrno());
}

/** Binds a socket to a free port of an address. Returns its descriptor and the port. */
export function openBound(address: string, transport: Transport = 'TCP'): { fd: number; port: number } {
  const at = socketAddress(address, 0);
  const size = Buffer.from([at.length, 0, 0, 0]);
  const fd = open(ipFamily(address), transport);
  checked(
    fd,
    `bind a ${transport} socket to ${address}`,
    () => libc().bind(fd, at, at.length) === 0 && libc().getsockname(fd, at, size) === 0,
  );
  return { fd, port: at.readUInt16BE(2) };
}

/**
 * Makes the kernel reset a connection that is closed before the socket has finished or timed out, also if this process
 * is killed. The resolver of glibc connects again after a reset, but fails after an orderly close.
 */
export function resetIfAborted(socket: Socket): void {
  const linger = (isOn: number): void =>
    void libc().setsockopt(
      socketDescriptor(socket),
      SOL_SOCKET,
      SO_LINGER,
      Buffer.from([isOn, 0, 0, 0, 0, 0, 0, 0]),
      8,
    );
  linger(1);
  for (const event of ['finish', 'timeout']) socket.prependOnceListener(event, () => linger(0));
}

/**
 * Replaces the descriptor of a listening socket by a high one, if the limit allows it. Linux closes the sockets of a killed
 * process from the highest descriptor down, so a client whose connection is reset cannot connect to this process again.
 */
export function closedFirst(fd: number): number {
  const high = libc().fcntl(fd, F_DUPFD_CLOEXEC, HIGH_DESCRIPTOR);
  if (high < 0) return fd;
  closeSync(fd);
  return high;
}

/** Starts to connect a socket. Reading and writing wait for the result. */
export function startConnecting(fd: number, address: string, port: number): void {
  const to = socketAddress(address, port);
  if (libc().connect(fd, to, to.length) === 0) return;
  const errno = lastErrno();
  if (errno !== -ERRNO.EINPROGRESS) throw new KernelError(`connect to ${address}`, errno);
}
