/** Lets the kernel find out that the other end of a TCP connection has gone. */
import type { Socket } from 'node:net';
import { libc } from '../ebpf/libbpf.ts';
import { socketDescriptor } from './peer-credentials.ts';

const [IPPROTO_TCP, TCP_KEEPINTVL, TCP_USER_TIMEOUT] = [6, 5, 18];

/**
 * Sends probes each second after `idleMs`, and breaks the connection if they or data are not acknowledged for `timeoutMs`.
 * Does nothing with a closed socket.
 */
export function keepAlive(
  socket: Socket,
  { idleMs, timeoutMs }: { idleMs: number; timeoutMs: number },
): void {
  const set = (option: number, value: number): number =>
    libc().setsockopt(
      socketDescriptor(socket),
      IPPROTO_TCP,
      option,
      Buffer.from(Int32Array.of(value).buffer),
      4,
    );
  socket.setKeepAlive(true, idleMs);
  set(TCP_KEEPINTVL, 1);
  set(TCP_USER_TIMEOUT, timeoutMs);
}
