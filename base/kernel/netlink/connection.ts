/**
 * Lists sockets and ends the connections of other processes, as `ss` and `ss --kill` do, through the kernel's socket
 * diagnostics (sock_diag). weir ends a connection that cannot continue, so that its process gets an error at once
 * instead of a timeout.
 */
import { addressBytes, addressFromBytes, ipFamily, TCP, UDP } from '../../core/index.ts';
import { KernelError } from '../failure.ts';
import { decodeAttributes } from './attribute.ts';
import { NetlinkSocket } from './socket.ts';

const NETLINK_SOCK_DIAG = 4;
const REQUEST = { list: 20, destroy: 21 } as const;
const AF_INET = 2;
const AF_INET6 = 10;
const PROTOCOLS = [TCP, UDP] as const;
/** Bits of the states of sockets: established (also of connected UDP sockets), and connecting. */
const CONNECTED = 0x6;
const LISTENING = 0x400;
/** Offset and size of struct inet_diag_sockid in struct inet_diag_msg, and offsets of the addresses in it. */
const ID = { at: 4, size: 48, local: 4, remote: 20, cookie: 40 } as const;
/** Offset of the inode in struct inet_diag_msg, and its size. */
const MESSAGE = { inode: 68, size: 72 } as const;
const SKV6ONLY = 11; // INET_DIAG_SKV6ONLY

/** Encodes struct inet_diag_req_v2. Without `id`, it selects all connections. */
function encode(family: number, protocol: number, id: Buffer = Buffer.alloc(ID.size)): Buffer {
  return Buffer.concat([Buffer.from([family, protocol, 0, 0, CONNECTED, 0, 0, 0]), id]);
}

/**
 * Ends all connections of this network namespace to an address, and with `end: 'either'` also those from it. Their
 * processes get an error (ECONNABORTED). Does nothing on kernels without CONFIG_INET_DIAG_DESTROY.
 */
export function endConnections(address: string, end: 'remote' | 'either' = 'remote'): void {
  const offsets = end === 'remote' ? [ID.remote] : [ID.remote, ID.local];
  const bytes = addressBytes(address);
  const socket = new NetlinkSocket(NETLINK_SOCK_DIAG);
  const action = `end connections to ${address}`;
  try {
    for (const family of ipFamily(address) === 4 ? [AF_INET, AF_INET6] : [AF_INET6])
      for (const protocol of PROTOCOLS) {
        const wanted = bytes.subarray(family === AF_INET ? 12 : 0);
        const list = { type: REQUEST.list, body: encode(family, protocol), action };
        for (const found of orNone(() => socket.dump(list))) {
          const id = found.subarray(ID.at, ID.at + ID.size);
          if (!offsets.some((at) => id.subarray(at, at + wanted.length).equals(wanted))) continue;
          orNone(() => socket.request({ type: REQUEST.destroy, body: encode(family, protocol, id), action }));
        }
      }
  } finally {
    socket.close();
  }
}

export interface ConnectionEnd {
  address: string;
  port: number;
}

/**
 * Calls `shouldEnd` for each connected socket of this network namespace, and ends the selected ones as `endConnections`
 * does.
 */
export function selectConnections(
  shouldEnd: (local: ConnectionEnd, remote: ConnectionEnd, cookie: bigint) => boolean,
  transport: 'tcp' | 'udp' = 'tcp',
): void {
  const socket = new NetlinkSocket(NETLINK_SOCK_DIAG);
  const [protocol, action] = [PROTOCOLS[transport === 'tcp' ? 0 : 1], 'end connections'];
  try {
    for (const family of [AF_INET, AF_INET6])
      for (const found of orNone(() =>
        socket.dump({ type: REQUEST.list, body: encode(family, protocol), action }),
      )) {
        const id = found.subarray(ID.at, ID.at + ID.size);
        if (shouldEnd(...decodeEnds(family, id), id.readBigUInt64LE(ID.cookie)))
          orNone(() => socket.request({ type: REQUEST.destroy, body: encode(family, protocol, id), action }));
      }
  } finally {
    socket.close();
  }
}

/** Returns the local and the remote end in struct inet_diag_sockid. */
function decodeEnds(family: number, id: Buffer): [ConnectionEnd, ConnectionEnd] {
  const endAt = (port: number, at: number): ConnectionEnd => ({
    address: family === AF_INET ? id.subarray(at, at + 4).join('.') : addressFromBytes(id, at),
    port: id.readUInt16BE(port),
  });
  return [endAt(0, ID.local), endAt(2, ID.remote)];
}

export interface InetSocket {
  local: ConnectionEnd;
  remote: ConnectionEnd;
  inode: number;
  /** Whether a socket that is bound to :: gets no IPv4 traffic. */
  isIpv6Only: boolean;
}

/** Returns the sockets of both families in one state. Throws KernelError if the kernel lacks socket diagnostics. */
export function diagnoseSockets(
  protocol: number,
  state: number,
  isWanted: (localPort: number, inode: number) => boolean,
): InetSocket[] {
  const socket = new NetlinkSocket(NETLINK_SOCK_DIAG);
  try {
    return [AF_INET, AF_INET6].flatMap((family) => {
      const body = encode(family, protocol);
      body.writeUInt32LE(1 << state, 4);
      return socket
        .dump({ type: REQUEST.list, body, action: 'list sockets' })
        .filter((found) => isWanted(found.readUInt16BE(ID.at), found.readUInt32LE(MESSAGE.inode)))
        .map((found) => {
          const [local, remote] = decodeEnds(family, found.subarray(ID.at));
          const isIpv6Only = decodeAttributes(found.subarray(MESSAGE.size)).get(SKV6ONLY)?.[0] === 1;
          return { local, remote, inode: found.readUInt32LE(MESSAGE.inode), isIpv6Only };
        });
    });
  } finally {
    socket.close();
  }
}

/**
 * Returns the TCP ports on which IPv4 sockets of this network namespace listen; undefined if the kernel lacks socket
 * diagnostics.
 */
export function listeningPorts(): Set<number> | undefined {
  const body = encode(AF_INET, PROTOCOLS[0]);
  body.writeUInt32LE(LISTENING, 4);
  try {
    const socket = new NetlinkSocket(NETLINK_SOCK_DIAG);
    try {
      const found = socket.dump({ type: REQUEST.list, body, action: 'list listening sockets' });
      return new Set(found.map((each) => each.readUInt16BE(ID.at)));
    } finally {
      socket.close();
    }
  } catch (error) {
    if (error instanceof KernelError) return undefined;
    throw error;
  }
}

/** Returns an empty list if the request fails, as when the kernel does not support it or the connection has ended. */
function orNone(request: () => Buffer[]): Buffer[] {
  try {
    return request();
  } catch (error) {
    if (error instanceof KernelError) return [];
    throw error;
  }
}
