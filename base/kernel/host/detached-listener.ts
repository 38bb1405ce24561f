/** Takes a listening socket away from Node, which would accept its connections, so that another process can serve it. */
import type { Server, Socket } from 'node:net';
import { lastErrno, libc } from '../ebpf/libbpf.ts';
import { KernelError } from '../failure.ts';
import { socketDescriptor } from './peer-credentials.ts';

const F_DUPFD_CLOEXEC = 1030;

/** Returns a second descriptor of an open file. Throws KernelError. */
export function duplicate(fd: number): number {
  const copy = libc().fcntl(fd, F_DUPFD_CLOEXEC, 0);
  if (copy < 0) throw new KernelError('duplicate a descriptor', lastErrno());
  return copy;
}

/** Closes the server, and returns a descriptor of its socket, which continues to listen. The caller must close it. */
export function detachListener(server: Server): number {
  try {
    return duplicate(socketDescriptor(server as unknown as Socket));
  } finally {
    server.close();
  }
}
