/** Reserves space on a disk for a file that grows, with fallocate(2), which Node.js lacks. */
import { libc } from '../ebpf/libbpf.ts';

const KEEP_SIZE = 1;

/**
 * Allocates the blocks for a range of a file without changing its size, so that a write there works on a full disk.
 * Returns false if the disk has too little space, or its file system cannot do that.
 */
export function allocateSpace(fd: number, offset: number, length: number): boolean {
  return libc().fallocate(fd, KEEP_SIZE, offset, length) === 0;
}
