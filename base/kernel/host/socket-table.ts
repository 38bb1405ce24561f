/**
 * Lists the TCP and UDP sockets of this network namespace, as `ss` does. The host firewall finds the open ports and the
 * SSH connections with it. It uses the kernel's socket diagnostics, or procfs if the kernel lacks them.
 */
import { existsSync, readFileSync } from 'node:fs';
import { addressFromBytes, TCP, UDP } from '../../core/index.ts';
import { KernelError } from '../failure.ts';
import { type ConnectionEnd, diagnoseSockets, type InetSocket } from '../netlink/connection.ts';

export type Transport = 'tcp' | 'udp';

/** TCP_ESTABLISHED, TCP_CLOSE and TCP_LISTEN. A UDP socket without a peer is "closed". */
const STATE = { established: 1, closed: 7, listening: 10 } as const;
const PROTOCOL: Record<Transport, number> = { tcp: TCP, udp: UDP };

/** Returns the sockets that accept connections or datagrams from any peer. */
export function listeningSockets(transport: Transport): InetSocket[] {
  return socketsIn(transport, transport === 'tcp' ? STATE.listening : STATE.closed);
}

/** Returns the established TCP connections that `isWanted` accepts by their local port and inode. */
export function establishedSockets(isWanted: (port: number, inode: number) => boolean): InetSocket[] {
  return socketsIn('tcp', STATE.established, isWanted);
}

/** Returns all UDP sockets, also those with a peer. */
export function datagramSockets(): InetSocket[] {
  return [...socketsIn('udp', STATE.closed), ...socketsIn('udp', STATE.established)];
}

function socketsIn(
  transport: Transport,
  state: number,
  isWanted: (port: number, inode: number) => boolean = () => true,
): InetSocket[] {
  try {
    return diagnoseSockets(PROTOCOL[transport], state, isWanted);
  } catch (error) {
    if (!(error instanceof KernelError)) throw error;
    // the kernel lacks socket diagnostics; procfs is slower, and does not show IPV6_V6ONLY
    return [transport, `${transport}6`]
      .map((table) => `/proc/thread-self/net/${table}`)
      .flatMap((file) => (existsSync(file) ? parseSocketTable(readFileSync(file, 'utf8'), state) : []))
      .filter(({ local, inode }) => isWanted(local.port, inode));
  }
}

/** Returns the sockets in one state from the text of /proc/net/tcp or a similar file. */
export function parseSocketTable(text: string, wanted: number): InetSocket[] {
  return text.split('\n').flatMap((row) => {
    const [, local = '', remote = '', state = '', , , , , , inode = ''] = row.trim().split(/\s+/);
    if (Number.parseInt(state, 16) !== wanted) return [];
    return [{ local: parseEnd(local), remote: parseEnd(remote), inode: Number(inode), isIpv6Only: false }];
  });
}

/** Parses "0100007F:0016". Each 32 bits of the address are in the host's byte order. */
function parseEnd(text: string): ConnectionEnd {
  const [address = '', port = ''] = text.split(':');
  const bytes = Buffer.from(address, 'hex').swap32();
  return {
    address: bytes.length === 4 ? bytes.join('.') : addressFromBytes(bytes),
    port: Number.parseInt(port, 16),
  };
}
