/**
 * Identifies the process that has connected to a Unix socket (SO_PEERCRED), which Node cannot do. The agent uses it,
 * for example, to record in its audit log who has called its API.
 */
import type { Socket } from 'node:net';
import { libc } from '../ebpf/libbpf.ts';
import { SOL_SOCKET } from '../netlink/socket-address.ts';

const SO_PEERCRED = 17;

/** Returns the descriptor of a socket, or -1 if it is closed. Node has no public API for it. */
export function socketDescriptor(socket: Socket): number {
  return (Reflect.get(socket, '_handle') as { fd?: number } | null | undefined)?.fd ?? -1;
}

/**
 * Returns the process and user ID of the peer, or undefined if the socket is closed. `pid` is 0 for a process outside
 * of this PID namespace.
 */
export function peerCredentials(socket: Socket): { pid: number; uid: number } | undefined {
  const value = Buffer.alloc(12); // struct ucred
  const size = Buffer.from([value.length, 0, 0, 0]);
  if (libc().getsockopt(socketDescriptor(socket), SOL_SOCKET, SO_PEERCRED, value, size) < 0) return undefined;
  return { pid: value.readInt32LE(0), uid: value.readUInt32LE(4) };
}
