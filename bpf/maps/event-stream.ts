/**
 * Reads the events that the BPF programs write into a ring buffer: policy verdicts, dropped packets and traces. The
 * agent turns them into the flows that `weir observe` shows (observe/monitor/subsystem.ts). A busy host emits tens of
 * thousands a second, so they are read in batches and decoded only on demand, and the texts of frequent addresses are
 * cached.
 */
import { addressFromBytes, type Supervisor, type Task } from '../../base/core/index.ts';
import { type BpfMap, RingBuffer } from '../../base/kernel/index.ts';
import { type Event, eventOffset, eventOffset as at, eventSize } from '../layout.gen.ts';

/**
 * The time between reads while events arrive. A larger batch needs less time for each event, and the ring buffer holds
 * about 30,000.
 */
const BUSY_MS = 30;
/** Events processed per batch before yielding to other tasks. */
const BATCH_SIZE = 4_000;
/** A cache of texts has 2 ** CELL_BITS cells. */
const CELL_BITS = 12;
/** The size in bytes of an address or a command name in an event. */
const TEXT_SIZE = 16;

/** An event in the ring buffer. It is only valid during the callback, and need not be decoded. */
export interface RawEvent {
  /** An `EventType`. */
  type: number;
  decode: () => Event;
}

/** Calls `onEvent` for each event until it is stopped. Use one stream per ring buffer. */
export class EventStream {
  readonly #ring: RingBuffer;
  readonly #task: Pick<Task, 'stop'>;
  /**
   * Reads the waiting events now. Returns the milliseconds until the next read, or undefined if there were no events: the
   * next one then wakes the stream.
   */
  readonly read: () => number | undefined;

  constructor(events: BpfMap, onEvent: (event: RawEvent) => void, supervisor: Supervisor) {
    this.#ring = new RingBuffer(events);
    const decode = eventDecoder();
    this.read = (): number | undefined => {
      const count = this.#ring.consume(
        (record) => onEvent({ type: record[eventOffset.type]!, decode: () => decode(record) }),
        BATCH_SIZE,
      );
      if (count === BATCH_SIZE) return 0;
      return count > 0 ? BUSY_MS : undefined;
    };
    this.#task = this.#ring.follow(supervisor, { name: 'read flow events', read: this.read });
  }

  async stop(): Promise<void> {
    await this.#task.stop();
    this.#ring.close();
  }
}

type TextReader = (offset: number) => string;

/** Wraps `read` in a cache for the texts of 16-byte fields. A field evicts an earlier one with the same hash. */
function cached(view: DataView, read: TextReader): TextReader {
  const keys = new Int32Array(4 << CELL_BITS);
  const texts = Array.from<string | undefined>({ length: 1 << CELL_BITS });
  return (offset) => {
    const a = view.getInt32(offset, true);
    const b = view.getInt32(offset + 4, true);
    const c = view.getInt32(offset + 8, true);
    const d = view.getInt32(offset + 12); // addresses differ in their last byte
    const cell = Math.imul(a ^ b ^ c ^ d, 0x9e37_79b1) >>> (32 - CELL_BITS);
    const key = cell * 4;
    const known = texts[cell];
    if (
      known !== undefined &&
      keys[key] === a &&
      keys[key + 1] === b &&
      keys[key + 2] === c &&
      keys[key + 3] === d
    )
      return known;
    keys.set([a, b, c, d], key);
    return (texts[cell] = read(offset));
  };
}

/** Decodes events like `decodeEvent`, but converts a frequent address or command to text only once. */
export function eventDecoder(): (record: Buffer) => Event {
  // V8 compiles the methods of a DataView to single instructions, but not those of a Buffer
  const bytes = Buffer.alloc(eventSize);
  const view = new DataView(bytes.buffer, bytes.byteOffset, eventSize);
  const address = cached(view, (offset) => addressFromBytes(bytes, offset));
  const command = cached(
    view,
    (offset) => bytes.toString('utf8', offset, offset + TEXT_SIZE).split('\0')[0]!,
  );
  const decode = (): Event => ({
    time: view.getBigUint64(at.time, true),
    type: bytes[at.type]!,
    reason: bytes[at.reason]!,
    direction: bytes[at.direction]!,
    match: bytes[at.match]!,
    ifindex: view.getUint32(at.ifindex, true),
    length: view.getUint32(at.length, true),
    sourceIdentity: view.getUint32(at.sourceIdentity, true),
    destinationIdentity: view.getUint32(at.destinationIdentity, true),
    sourceEndpoint: view.getUint16(at.sourceEndpoint, true),
    destinationEndpoint: view.getUint16(at.destinationEndpoint, true),
    generation: view.getUint32(at.generation, true),
    rule: view.getUint32(at.rule, true),
    source: address(at.source),
    destination: address(at.destination),
    service: address(at.service),
    sourcePort: view.getUint16(at.sourcePort),
    destinationPort: view.getUint16(at.destinationPort),
    protocol: bytes[at.protocol]!,
    tcpFlags: bytes[at.tcpFlags]!,
    ctState: bytes[at.ctState]!,
    icmpType: bytes[at.icmpType]!,
    icmpCode: bytes[at.icmpCode]!,
    audit: bytes[at.audit]!,
    encrypted: bytes[at.encrypted]!,
    proxied: bytes[at.proxied]!,
    pid: view.getUint32(at.pid, true),
    command: command(at.command),
  });
  return (record) => (bytes.set(record), decode());
}
