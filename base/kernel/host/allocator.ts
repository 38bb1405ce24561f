/**
 * Keeps the resident memory of weir's long-running agent small, by making glibc's malloc return free memory to the
 * kernel. The agent calls `tuneAllocator` at its start, and `releaseFreePages` periodically. Other C libraries lack
 * these functions, and need none.
 */
import koffi from 'koffi';

const M_MMAP_THRESHOLD = -3;
const M_ARENA_MAX = -8;
/** The default of glibc, which it raises to the size of the largest freed block unless it is set. */
const MMAP_BYTES = 128 * 1024;

function findFunction(prototype: string): ((...args: number[]) => unknown) | undefined {
  try {
    return koffi.load(null).func(prototype);
  } catch {
    return undefined;
  }
}

let trim: ReturnType<typeof findFunction>;

/**
 * Gives each large block its own mapping: only its used pages are resident, and only until it is freed. All threads
 * share one arena, so that each can reuse the pages that another has freed.
 */
export function tuneAllocator(): void {
  const set = findFunction('int mallopt(int option, int value)');
  set?.(M_MMAP_THRESHOLD, MMAP_BYTES);
  set?.(M_ARENA_MAX, 1);
}

/** Gives the kernel back the free pages between the blocks that are in use. */
export function releaseFreePages(): void {
  (trim ??= findFunction('int malloc_trim(size_t pad)'))?.(0);
}
