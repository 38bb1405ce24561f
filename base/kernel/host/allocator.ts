/**
 * Keeps the resident memory of weir's long-running agent small, by making glibc's malloc return free memory to the
 * kernel. The agent calls `tuneAllocator` at its start, and `releaseFreePages` periodically. Other C libraries lack
 * these functions, and need none.
 */
import koffi from 'koffi';

const M_TRIM_THRESHOLD = -1;
const M_MMAP_THRESHOLD = -3;
const M_ARENA_MAX = -8;
/** The default of glibc, which it raises to the size of the largest freed block unless it is set. */
const MMAP_BYTES = 128 * 1024;
/** Its replacement during `reusingMemory`, which is the most that glibc accepts. */
const REUSED_BYTES = 32 * 1024 * 1024;

function findFunction(prototype: string): ((...args: number[]) => unknown) | undefined {
  try {
    return koffi.load(null).func(prototype);
  } catch {
    return undefined;
  }
}

let set: ReturnType<typeof findFunction>;
let trim: ReturnType<typeof findFunction>;
/** The number of calls of `reusingMemory` that have not ended. */
let reusers = 0;

/** Sets the size from which a block gets its own mapping, and from which the free end of the heap is returned. */
function setThresholds(bytes: number): void {
  for (const option of [M_MMAP_THRESHOLD, M_TRIM_THRESHOLD]) set?.(option, bytes);
}

/**
 * Gives each large block its own mapping: only its used pages are resident, and only until it is freed. All threads
 * share one arena, so that each can reuse the pages that another has freed.
 */
export function tuneAllocator(): void {
  set = findFunction('int mallopt(int option, int value)');
  setThresholds(MMAP_BYTES);
  set?.(M_ARENA_MAX, 1);
}

/**
 * Suspends the mappings of `tuneAllocator` while `work` runs, so that a large block gets the pages of a freed one. It is
 * for work that fills and frees many such blocks, because each new page costs a fault. `releaseFreePages` returns what
 * remains afterwards.
 */
export async function reusingMemory<T>(work: () => Promise<T>): Promise<T> {
  if (reusers++ === 0) setThresholds(REUSED_BYTES);
  try {
    return await work();
  } finally {
    if (--reusers === 0) setThresholds(MMAP_BYTES);
  }
}

/** Gives the kernel back the free pages between the blocks that are in use. */
export function releaseFreePages(): void {
  (trim ??= findFunction('int malloc_trim(size_t pad)'))?.(0);
}
