/** Takes a listening socket away from Node, which would accept its connections, so that another process can serve it. */
import type { Server, Socket } from 'node:net';
import { lastErrno, libc } from '../ebpf/libbpf.ts';
import { KernelError } from '../failure.ts';
import { socketDescriptor } from './peer-credentials.ts';

const F_DUPFD_CLOEXEC = 1030;

/** Closes the server, and returns a descriptor of its socket, which continues to listen. The caller must close it. */
export function detachListener(server: Server): number {
  try {
    const fd = libc().fcntl(socketDescriptor(server as unknown as Socket), F_DUPFD_CLOEXEC, 0);
    if (fd < 0) throw new KernelError('duplicate a listening socket', lastErrno());
    return fd;
  } finally {
    server.close();
  }
}
