/**
 * Reads a BPF ring buffer, the queue through which BPF programs send records such as flow events to weir's agent. It
 * reads the kernel's memory directly, because libbpf's reader would cost a call between C and JavaScript for each
 * record. The mapped memory has this layout:
 *
 *   page 0   consumer position, written by the reader
 *   page 1   producer position, read-only
 *   page 2…  the data; the kernel offers it twice in a row, which would count twice in the resident memory
 *
 * A record is {u32 length with two flag bits, u32 page offset, data, padding to 8 bytes}. The kernel publishes it by
 * clearing BUSY with a store-release; Atomics.load is the matching acquire.
 */
import { BugError, type Supervisor, type Task } from '../../core/index.ts';
import { MAP_TYPE } from './map.ts';
import type { BpfMap } from './map.ts';
import { KernelError } from '../failure.ts';
import { lastErrno, libc, onReadable, viewMemory } from './libbpf.ts';
import type { Pointer } from './libbpf.ts';

const PROT_READ = 1;
const PROT_WRITE = 2;
const MAP_SHARED = 1;
const MAP_FAILED = 0xffff_ffff_ffff_ffffn;

const BUSY = 0x8000_0000;
const DISCARD = 0x4000_0000;
const LENGTH = 0x3fff_ffff;
const HEADER = 8;
/** Number of records after which `consume` frees their space in the ring. */
const FREE_AFTER = 64;
/** Time between reads of an empty ring. */
const IDLE_MS = 1_000;

interface Mapping {
  at: Pointer;
  size: number;
}

function map(ring: BpfMap, protection: number, offset: number, size: number): Mapping {
  const at = libc().mmap(null, size, protection, MAP_SHARED, ring.fd, offset);
  if (at === MAP_FAILED) throw new KernelError(`map ring buffer ${ring.name}`, lastErrno());
  return { at, size };
}

export interface ReadingOptions {
  /** The name of the task. */
  name: string;
  /** Consumes records. Returns the delay of the next call in ms, or undefined if there were none. */
  read: () => number | undefined;
}

/** A ring buffer reader. Use only one reader per ring buffer, because each record is delivered once. */
export class RingBuffer {
  readonly #mappings: Mapping[] = [];
  readonly #fd: number;
  /** Turns a position, which only grows, into an offset in the data. The size of a ring is a power of two. */
  readonly #mask: number;
  readonly #consumer: BigUint64Array;
  readonly #producer: BigUint64Array;
  readonly #headers: Int32Array;
  readonly #bytes: Buffer;
  #position: number;
  #state: 'idle' | 'consuming' | 'closing' | 'closed' = 'idle';

  /**
   * Maps the ring buffer. The BpfMap can be closed afterwards, except for `follow`. Unread records of an earlier
   * reader are still available.
   */
  constructor(ring: BpfMap) {
    if (ring.type !== MAP_TYPE.ringbuf) throw new BugError(`map ${ring.name} is not a ring buffer`);
    const page = libc().getpagesize();
    const consumerPage = map(ring, PROT_READ | PROT_WRITE, 0, page);
    this.#mappings.push(consumerPage);
    const producerPages = map(ring, PROT_READ, page, page + ring.maxEntries);
    this.#mappings.push(producerPages);
    const memory = viewMemory(producerPages.at, producerPages.size);
    this.#fd = ring.fd;
    this.#mask = ring.maxEntries - 1;
    this.#consumer = new BigUint64Array(viewMemory(consumerPage.at, page), 0, 1);
    this.#producer = new BigUint64Array(memory, 0, 1);
    this.#headers = new Int32Array(memory, page);
    this.#bytes = Buffer.from(memory, page);
    this.#position = Number(Atomics.load(this.#consumer, 0));
  }

  /** Returns the number of unread bytes. If it is close to the size of the ring, records may be lost. */
  backlog(): number {
    return this.#state === 'closed' ? 0 : Number(Atomics.load(this.#producer, 0)) - this.#position;
  }

  /**
   * Calls `onRecord` for the available records, oldest first, at most `limit`, and returns their number. Does not
   * wait for records. The bytes are only valid during the callback. If `onRecord` throws, its record counts as read.
   * Lost records are counted by the BPF program.
   */
  consume(onRecord: (bytes: Buffer) => void, limit: number = Number.MAX_SAFE_INTEGER): number {
    if (this.#state !== 'idle') return 0;
    this.#state = 'consuming';
    try {
      return this.#drain(onRecord, limit);
    } finally {
      this.#freeSpace();
      if (this.#isClosing()) this.#unmap();
      else this.#state = 'idle';
    }
  }

  /** Starts a task that reads in batches while records arrive, and else waits for the next one. Stop it before `close`. */
  follow(supervisor: Supervisor, { name, read }: ReadingOptions): Pick<Task, 'stop'> {
    let waiting: Disposable | undefined;
    const endWaiting = (): void => {
      waiting?.[Symbol.dispose]();
      waiting = undefined;
    };
    const run = (): number => {
      const delayMs = read();
      if (delayMs === undefined) waiting ??= onReadable(this.#fd, () => (endWaiting(), task.wake()));
      return delayMs ?? IDLE_MS;
    };
    const task = supervisor.start({ name, run });
    return { stop: () => (endWaiting(), task.stop()) };
  }

  /**
   * Unmaps the ring buffer. If called from `onRecord`, it does so at the end of `consume`. `consume` returns 0
   * afterwards.
   */
  close(): void {
    if (this.#state === 'idle') this.#unmap();
    else if (this.#state === 'consuming') this.#state = 'closing';
  }

  #drain(onRecord: (bytes: Buffer) => void, limit: number): number {
    const end = Number(Atomics.load(this.#producer, 0));
    let count = 0;
    while (count < limit && this.#position < end && !this.#isClosing()) {
      const at = this.#position & this.#mask;
      const header = Atomics.load(this.#headers, at >> 2) >>> 0;
      if (header >= BUSY) break;
      const length = header & LENGTH;
      this.#position += (HEADER + length + 7) & ~7;
      if ((header & DISCARD) !== 0) continue;
      count += 1;
      onRecord(this.#record((at + HEADER) & this.#mask, length));
      if (count % FREE_AFTER === 0) this.#freeSpace();
    }
    return count;
  }

  /** Copies a record only if it wraps around. */
  #record(start: number, length: number): Buffer {
    const first = this.#bytes.subarray(start, start + length);
    if (first.length === length) return first;
    return Buffer.concat([first, this.#bytes.subarray(0, length - first.length)]);
  }

  #isClosing(): boolean {
    return this.#state === 'closing';
  }

  #freeSpace(): void {
    Atomics.store(this.#consumer, 0, BigInt(this.#position));
  }

  #unmap(): void {
    this.#state = 'closed';
    for (const { at, size } of this.#mappings) libc().munmap(at, size);
  }
}
