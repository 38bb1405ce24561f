/**
 * Lists kernel objects such as firewall rules, tracked connections or IPsec policies with a netlink dump request, each
 * on a socket of its own. A kernel can be built without these subsystems. It then has no such objects, so the functions
 * return nothing instead of failing.
 */
import { KernelError } from '../failure.ts';
import { NetlinkSocket } from '../netlink/socket.ts';
import type { Request } from '../netlink/socket.ts';
import { closeSoon } from './late-closing.ts';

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
    if (socket !== undefined) closeSoon(socket);
  }
}

/** Like `dump`, but reads from the kernel only as far as the caller iterates. */
export function* dumpInParts(protocol: number, request: Request): Generator<Buffer> {
  const socket = new NetlinkSocket(protocol);
  try {
    for (const part of socket.dumpInParts(request)) yield* part;
  } catch (error) {
    if (!isUnsupported(error)) throw error;
  } finally {
    closeSoon(socket);
  }
}

/** Whether an error means that the kernel lacks the protocol or request. ENOENT, a missing object, counts too. */
export function isUnsupported(error: unknown): boolean {
  return (
    error instanceof KernelError &&
    ['EPROTONOSUPPORT', 'EINVAL', 'EOPNOTSUPP', 'ENOENT'].includes(error.errno)
  );
}
