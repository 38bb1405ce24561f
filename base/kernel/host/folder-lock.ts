/**
 * Locks a folder with flock(2), so that two weir processes do not use the same state or the same pinned BPF maps at
 * once. The kernel releases the lock when the process ends, also after a crash. Nothing is written to the folder, so
 * this also works on a full disk.
 */
import { closeSync, openSync } from 'node:fs';
import { ERRNO, KernelError } from '../failure.ts';
import { lastErrno, libc } from '../ebpf/libbpf.ts';

const LOCK_EXCLUSIVE = 2;
const LOCK_NO_WAIT = 4;

/**
 * Locks a folder until disposed. Works on all file systems, including bpffs. Returns undefined if another process has
 * the lock.
 */
export function lockFolder(path: string): Disposable | undefined {
  const fd = openSync(path, 'r');
  if (libc().flock(fd, LOCK_EXCLUSIVE | LOCK_NO_WAIT) === 0) {
    let open = true;
    return {
      [Symbol.dispose]() {
        if (open) closeSync(fd);
        open = false;
      },
    };
  }
  const errno = lastErrno();
  closeSync(fd);
  if (errno === -ERRNO.EWOULDBLOCK) return undefined;
  throw new KernelError(`lock folder ${path}`, errno);
}
