/**
 * Reports the end of any process at once, through a pidfd. Node reports only the end of its own children, but weir's
 * agent also has to restart a proxy that an earlier agent has started.
 */
import { closeSync } from 'node:fs';
import { libc, onReadable } from '../ebpf/libbpf.ts';

/**
 * The number of the system call, which is the same on all architectures. glibc has a function for it only since 2.36.
 */
const PIDFD_OPEN = 434;

/**
 * Calls `onEnd` once when the process ends, unless the result is disposed before. Never calls it if the process has
 * already ended, or if the kernel refuses to watch it.
 */
export function watchProcessEnd(pid: number, onEnd: () => void): Disposable {
  const fd = libc().syscall(PIDFD_OPEN, pid, 0, null);
  let poll = fd < 0 ? undefined : onReadable(fd, () => (close(), onEnd()));
  function close(): void {
    if (poll === undefined) return;
    poll[Symbol.dispose]();
    poll = undefined;
    closeSync(fd);
  }
  return { [Symbol.dispose]: close };
}
