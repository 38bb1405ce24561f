/**
 * Runs functions in another network namespace, such as that of a container or of the proxy, and creates namespaces.
 * Only the calling thread enters the namespace, and only until the function returns, so the function must be
 * synchronous.
 */
import { closeSync, openSync } from 'node:fs';
import { KernelError } from './failure.ts';
import { lastErrno, libc } from './ebpf/libbpf.ts';

const CLONE_NEWNET = 0x40000000;

function enter(fd: number, action: string): void {
  if (libc().setns(fd, CLONE_NEWNET) < 0) throw new KernelError(action, lastErrno());
}

/**
 * Returns to the host's network namespace. If that fails, the process must end: it would change a container's network
 * instead of the host's.
 */
function leave(home: number): void {
  try {
    enter(home, 'return to the network namespace of the host');
  } catch (error) {
    console.error(error);
    process.abort();
  }
}

/**
 * Creates a network namespace and returns a descriptor of it. The namespace exists until the descriptor and all sockets
 * in it are closed.
 */
export function createNetworkNamespace(): number {
  const home = openSync('/proc/thread-self/ns/net', 'r');
  try {
    if (libc().unshare(CLONE_NEWNET) < 0) throw new KernelError('create a network namespace', lastErrno());
    try {
      return openSync('/proc/thread-self/ns/net', 'r');
    } finally {
      leave(home);
    }
  } finally {
    closeSync(home);
  }
}

/**
 * Calls `work` in the network namespace of a file. Sockets that it opens stay in that namespace. Other threads are
 * not affected. Throws ENOENT if the file does not exist, and KernelError EINVAL if it is not a network namespace.
 */
export function inNetworkNamespace<T>(path: string, work: () => T): T {
  const home = openSync('/proc/thread-self/ns/net', 'r');
  try {
    const there = openSync(path, 'r');
    try {
      enter(there, `enter network namespace ${path}`);
    } finally {
      closeSync(there);
    }
    try {
      return work();
    } finally {
      leave(home);
    }
  } finally {
    closeSync(home);
  }
}
