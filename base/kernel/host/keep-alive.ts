/**
 * Lets the kernel find out within a given time that the other end of a TCP connection has gone, with two socket options
 * that Node does not offer. The connections between weir's clusters use it, so that the agents need not wake up to send
 * heartbeats.
 */
import type { Socket } from 'node:net';
import { TCP } from '../../core/index.ts';
import { libc } from '../ebpf/libbpf.ts';
import { socketDescriptor } from './peer-credentials.ts';

const [TCP_KEEPINTVL, TCP_USER_TIMEOUT] = [5, 18];

/**
 * Sends probes each second after `idleMs`, and breaks the connection if they or data are not acknowledged for `timeoutMs`.
 * The caller need not check that the socket is still open: for a closed one, `setsockopt` fails, and its result is ignored.
 */
export function keepAlive(
  socket: Socket,
  { idleMs, timeoutMs }: { idleMs: number; timeoutMs: number },
): void {
  const set = (option: number, value: number): number =>
    libc().setsockopt(socketDescriptor(socket), TCP, option, Buffer.from(Int32Array.of(value).buffer), 4);
  socket.setKeepAlive(true, idleMs);
  set(TCP_KEEPINTVL, 1);
  set(TCP_USER_TIMEOUT, timeoutMs);
}
