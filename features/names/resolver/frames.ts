/** The format of the agent's messages to the resolver: each is a structured clone, after four bytes with its length. */
import { deserialize, serialize } from 'node:v8';
import type { ToResolver } from './protocol.ts';

const PREFIX = 4;

export function toFrame(message: ToResolver): Buffer {
  const bytes = serialize(message);
  const length = Buffer.alloc(PREFIX);
  length.writeUInt32LE(bytes.length);
  return Buffer.concat([length, bytes]);
}

export class FrameReader {
  /** The length, and then the message, that is being read. */
  #part = Buffer.alloc(PREFIX);
  #isLength = true;
  #filled = 0;

  /** Yields the messages that these bytes complete. */
  *add(bytes: Buffer): Generator<ToResolver> {
    for (let at = 0; at < bytes.length;) {
      const copied = bytes.copy(this.#part, this.#filled, at);
      at += copied;
      this.#filled += copied;
      if (this.#filled < this.#part.length) return;
      const [part, wasLength] = [this.#part, this.#isLength];
      [this.#part, this.#isLength, this.#filled] = [
        Buffer.alloc(wasLength ? part.readUInt32LE() : PREFIX),
        !wasLength,
        0,
      ];
      if (!wasLength) yield deserialize(part) as ToResolver;
    }
  }
}
