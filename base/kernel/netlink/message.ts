/**
 * Encodes and decodes the frames of netlink, the socket protocol with which weir configures the kernel's networking,
 * and the acknowledgements in which the kernel reports errors. A message is {u32 length, u16 type, u16 flags, u32
 * sequence, u32 port, payload, padding to 4 bytes}. socket.ts sends and receives them.
 */
import { decodeAttributes, readText } from './attribute.ts';

export const HEADER_SIZE = 16;

/** Flags of requests. Some bits have different meanings in dumps and changes. */
export const FLAG = {
  request: 1,
  ack: 4,
  dump: 0x300,
  replace: 0x100,
  exclusive: 0x200,
  create: 0x400,
  append: 0x800,
} as const;

/** Flags of responses. */
const DUMP_INTERRUPTED = 0x10;
const CAPPED = 0x100;
const ACK_ATTRIBUTES = 0x200;

export const NLMSG = { error: 2, done: 3 } as const;
const ERROR_TEXT = 1; // NLMSGERR_ATTR_MSG

export interface Message {
  type: number;
  flags: number;
  sequence: number;
  payload: Buffer;
}

export function encodeMessage({ type, flags, sequence, payload }: Message): Buffer {
  const message = Buffer.alloc(HEADER_SIZE + ((payload.length + 3) & ~3));
  message.writeUInt32LE(HEADER_SIZE + payload.length, 0);
  message.writeUInt16LE(type, 4);
  message.writeUInt16LE(flags, 6);
  message.writeUInt32LE(sequence, 8);
  message.set(payload, HEADER_SIZE);
  return message;
}

/** Returns the messages of a datagram. Their payloads refer to its memory. Stops at an invalid length. */
export function* decodeMessages(datagram: Buffer): Generator<Message> {
  for (let at = 0; at + HEADER_SIZE <= datagram.length;) {
    const length = datagram.readUInt32LE(at);
    if (length < HEADER_SIZE || at + length > datagram.length) return;
    yield {
      type: datagram.readUInt16LE(at + 4),
      flags: datagram.readUInt16LE(at + 6),
      sequence: datagram.readUInt32LE(at + 8),
      payload: datagram.subarray(at + HEADER_SIZE, at + length),
    };
    at += (length + 3) & ~3;
  }
}

/** Whether the data changed during a dump, so that entries may be missing or duplicated. */
export function isInterrupted({ flags }: Message): boolean {
  return (flags & DUMP_INTERRUPTED) !== 0;
}

export interface Acknowledgement {
  /** 0, or a negative errno. */
  code: number;
  /** The kernel's error text (extended ack), if there is one. */
  text?: string;
}

/** Decodes an NLMSG_ERROR, which also reports success (code 0), or the end of a dump. */
export function decodeAcknowledgement({ type, flags, payload }: Message): Acknowledgement {
  const code = payload.length >= 4 ? payload.readInt32LE() : 0;
  if ((flags & ACK_ATTRIBUTES) === 0) return { code };
  const text = readText(decodeAttributes(payload.subarray(attributesAt(type, flags, payload))), ERROR_TEXT);
  return text === undefined ? { code } : { code, text };
}

/**
 * Returns the offset of the attributes. An error contains the request before them, completely or only its header. The
 * end of a dump does not.
 */
function attributesAt(type: number, flags: number, payload: Buffer): number {
  if (type === NLMSG.done || payload.length < 4 + HEADER_SIZE) return 4;
  const quoted = (flags & CAPPED) !== 0 ? HEADER_SIZE : payload.readUInt32LE(4);
  return 4 + ((quoted + 3) & ~3);
}
