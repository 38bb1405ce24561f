/** Lists objects of netlink protocols that a kernel may lack. */
import { KernelError } from '../failure.ts';
import { NetlinkSocket } from '../netlink/socket.ts';
import type { Request } from '../netlink/socket.ts';

/** Returns an empty list if the kernel does not support the protocol. */
export function dump(protocol: number, request: Request): Buffer[] {
  let socket: NetlinkSocket | undefined;
  try {
    socket = new NetlinkSocket(protocol);
    return socket.dump(request);
  } catch (error) {
    if (isUnsupported(error)) return [];
    throw error;
  } finally {
    socket?.close();
  }
}

export function isUnsupported(error: unknown): boolean {
  return (
    error instanceof KernelError &&
    ['EPROTONOSUPPORT', 'EINVAL', 'EOPNOTSUPP', 'ENOENT'].includes(error.errno)
  );
}
