/** Sockets and tracked connections that stand in for those of the kernel, so that a test needs no root and ends no real one. */
import { readlinkSync } from 'node:fs';
import type { TestContext } from 'node:test';
import { addressBytes, ipFamily, TCP } from '../core/index.ts';
import { libc } from './ebpf/libbpf.ts';
import { address, nested, u16be, u32be, u8 } from './netlink/attribute.ts';
import { NetlinkSocket } from './netlink/socket.ts';

/** An end is `ADDRESS PORT`. A socket without a remote end listens. */
export interface TcpSocket {
  /** The path of any file, which stands for a network namespace. Without it, the socket is the host's. */
  namespace?: string;
  local: string;
  remote?: string;
}

/** An open connection of netfilter. */
export interface Tracked {
  protocol?: number;
  source: string;
  destination: string;
  newSource?: string;
  newDestination?: string;
}

const LIST_SOCKETS = 20;
const LISTENING = 1 << 10;
const STATUS = { replied: 1 << 1, snat: 1 << 4, dnat: 1 << 5 };

function parseEnd(text: string): { ip: string; port: number; family: number } {
  const [ip = '', port] = text.split(' ');
  return { ip, port: Number(port), family: ipFamily(ip) === 4 ? 2 : 10 };
}

/** Encodes struct inet_diag_msg. */
function encodeSocket({ local, remote = '0.0.0.0 0' }: TcpSocket): Buffer {
  const message = Buffer.alloc(72);
  for (const [at, { ip, port, family }] of [local, remote].map(parseEnd).entries()) {
    message.writeUInt16BE(port, 4 + 2 * at);
    addressBytes(ip).copy(message, 8 + 16 * at, family === 2 ? 12 : 0);
  }
  return message;
}

function encodeTuple(type: number, protocol: number, source: string, destination: string): Buffer {
  const [from, to] = [parseEnd(source), parseEnd(destination)];
  const first = from.family === 2 ? 1 : 3;
  return nested(
    type,
    nested(1, address(first, from.ip), address(first + 1, to.ip)),
    nested(2, u8(1, protocol), u16be(2, from.port), u16be(3, to.port)),
  );
}

function encodeTracked({ protocol = TCP, source, destination, newSource, newDestination }: Tracked): Buffer {
  return Buffer.concat([
    Buffer.alloc(4),
    encodeTuple(1, protocol, source, destination),
    encodeTuple(2, protocol, newDestination ?? destination, newSource ?? source),
    u32be(3, STATUS.replied | (newSource ? STATUS.snat : 0) | (newDestination ? STATUS.dnat : 0)),
  ]);
}

/** Returns the sockets that have not been ended. That set changes while the test runs. */
export function mockConnections(
  { mock }: TestContext,
  sockets: readonly TcpSocket[],
  tracked: readonly Tracked[] = [],
): Set<TcpSocket> {
  const open = new Set(sockets);
  let entered: string | undefined;
  const here = (): TcpSocket[] => [...open].filter(({ namespace }) => namespace === entered);
  mock.method(libc(), 'setns', (fd: number) => {
    const path = readlinkSync(`/proc/self/fd/${fd}`);
    entered = path.startsWith('net:') ? undefined : path;
    return 0;
  });
  mock.method(NetlinkSocket.prototype, 'dump', ({ type, body }: { type: number; body: Buffer }) => {
    const isOfFamily = (end: string): boolean => parseEnd(end).family === body[0];
    if (type !== LIST_SOCKETS) return tracked.filter(({ source }) => isOfFamily(source)).map(encodeTracked);
    const wantsListening = body.readUInt32LE(4) === LISTENING;
    return here()
      .filter(({ local, remote }) => body[1] === TCP && isOfFamily(local) && wantsListening === !remote)
      .map(encodeSocket);
  });
  mock.method(NetlinkSocket.prototype, 'request', ({ body }: { body: Buffer }) => {
    for (const each of here())
      if (encodeSocket(each).subarray(4, 52).equals(body.subarray(8))) open.delete(each);
    return [];
  });
  return open;
}
