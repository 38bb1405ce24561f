/**
 * The server side of SPOP, the protocol with which HAProxy consults another process about a request (HAProxy's
 * doc/SPOE.txt). weir uses it for rules on the body of a request, which HAProxy cannot parse: HAProxy sends the body to
 * a helper process (checker.ts), and gets back what the body does. SPOP calls that process an agent, which is not
 * weir's agent.
 *
 * A frame has its length, a type, flags, two IDs and a payload. HAProxy starts with HELLO, which the checker answers.
 * Then each NOTIFY has a message with named arguments, and the ACK with the same IDs sets variables of that request.
 */
import type { Duplex } from 'node:stream';

export type Value = undefined | boolean | number | Buffer;
/** Takes the arguments of a message, and returns the variables to set. */
export type Handler = (values: ReadonlyMap<string, Value>) => Record<string, string>;

const FRAME = { hello: 1, notify: 3, agentHello: 101, ack: 103 };
const TYPE = { null: 0, boolean: 1, uint32: 3, lastNumber: 5, string: 8, binary: 9 };
/** The bit of the type byte in which a boolean has its value. */
const TRUE = 0x10;
/** The flags of a frame that is not a fragment: only FIN is set. */
const FINAL = Buffer.of(0, 0, 0, 1);
/** The action that sets a variable, its number of arguments, and the scope of a transaction. */
const SET_VARIABLE = Buffer.of(1, 3, 2);
const LENGTH = 4;
/** The size limit of a frame, which is larger than HAProxy's buffer. */
const MAX_FRAME = 256 * 1024;

/** Encodes a number in SPOP's format. Numbers below 240 take one byte; larger ones add seven bits with each further byte. */
function varint(number: number): Buffer {
  if (number < 240) return Buffer.of(number);
  const bytes = [(number % 16) + 240];
  let rest = Math.floor((number - 240) / 16);
  for (; rest >= 128; rest = Math.floor((rest - 128) / 128)) bytes.push((rest % 128) + 128);
  return Buffer.of(...bytes, rest);
}

function text(content: string): Buffer {
  return Buffer.concat([varint(Buffer.byteLength(content)), Buffer.from(content)]);
}

function namedValue(name: string, value: string | number): Buffer {
  const isText = typeof value === 'string';
  return Buffer.concat([
    text(name),
    Buffer.of(isText ? TYPE.string : TYPE.uint32),
    isText ? text(value) : varint(value),
  ]);
}

/** Reads the fields of a frame. The methods throw RangeError if the frame ends too early. */
class Reader {
  at = 0;
  readonly #frame: Buffer;

  constructor(frame: Buffer) {
    this.#frame = frame;
  }

  bytes(count: number): Buffer {
    if (this.at + count > this.#frame.length) throw new RangeError('the frame is cut');
    return this.#frame.subarray(this.at, (this.at += count));
  }

  byte(): number {
    return this.#frame.readUInt8(this.at++);
  }

  varint(): number {
    let number = this.byte();
    for (let [weight, hasMore] = [16, number >= 240]; hasMore; weight *= 128) {
      const byte = this.byte();
      number += byte * weight;
      hasMore = byte >= 128;
    }
    return number;
  }

  value(): Value {
    const byte = this.byte();
    const type = byte % 16;
    if (type === TYPE.null) return undefined;
    if (type === TYPE.boolean) return (byte & TRUE) !== 0;
    // The types 2 to 5 are the integers.
    if (type <= TYPE.lastNumber) return this.varint();
    if (type === TYPE.string || type === TYPE.binary) return this.bytes(this.varint());
    throw new RangeError('the type of a value is unknown');
  }

  /** Reads names and values up to the end of the frame. */
  values(): Map<string, Value> {
    const values = new Map<string, Value>();
    while (this.at < this.#frame.length) values.set(this.bytes(this.varint()).toString(), this.value());
    return values;
  }
}

/** Returns the answer to a frame, both without their length. Throws for a frame that ends the connection. */
export function answerFrame(frame: Buffer, handle: Handler): Buffer {
  const reader = new Reader(frame);
  const type = reader.byte();
  if (!reader.bytes(FINAL.length).equals(FINAL)) throw new RangeError('the frame is a fragment');
  const start = reader.at;
  // Skip the IDs of stream and frame. The reply copies them unchanged.
  reader.varint();
  reader.varint();
  const head = (replyType: number): Buffer[] => [Buffer.of(replyType), FINAL, frame.subarray(start, end)];
  const end = reader.at;
  if (type === FRAME.hello) {
    const size = Math.min(Number(reader.values().get('max-frame-size')) || MAX_FRAME, MAX_FRAME);
    const terms = [
      namedValue('version', '2.0'),
      namedValue('max-frame-size', size),
      namedValue('capabilities', 'pipelining'),
    ];
    return Buffer.concat([...head(FRAME.agentHello), ...terms]);
  }
  if (type !== FRAME.notify) throw new RangeError('HAProxy disconnects');
  // Skip the message's name and its number of arguments, because the configuration has only one message.
  reader.bytes(reader.varint() + 1);
  const variables = Object.entries(handle(reader.values()));
  return Buffer.concat([
    ...head(FRAME.ack),
    ...variables.flatMap(([name, value]) => [SET_VARIABLE, namedValue(name, value)]),
  ]);
}

/** Answers the frames of a connection, and closes it at one that it cannot read. HAProxy then denies the request. */
export function serveSpop(connection: Duplex, handle: Handler): void {
  let pending: Buffer = Buffer.alloc(0);
  const answerAll = (): void => {
    while (pending.length >= LENGTH) {
      const end = LENGTH + pending.readUInt32BE();
      if (end > LENGTH + MAX_FRAME) throw new RangeError('the frame is too large');
      if (pending.length < end) return;
      const answer = Buffer.concat([
        Buffer.alloc(LENGTH),
        answerFrame(pending.subarray(LENGTH, end), handle),
      ]);
      answer.writeUInt32BE(answer.length - LENGTH);
      connection.write(answer);
      pending = pending.subarray(end);
    }
  };
  connection.on('error', () => connection.destroy());
  connection.on('data', (chunk: Buffer) => {
    pending = pending.length === 0 ? chunk : Buffer.concat([pending, chunk]);
    try {
      answerAll();
    } catch {
      connection.destroy();
    }
  });
}
