/**
 * Helpers for the TCP connections of weir's DNS proxy: they split a stream into DNS messages, write with backpressure,
 * and reset a connection. Over TCP, each message follows its length in two bytes (RFC 1035, section 4.2.2).
 */
import type { Socket } from 'node:net';

/** Bytes of the length before each message. */
export const PREFIX = 2;

/** Returns a message with its length in front, as it is sent over TCP. */
export function withLength(message: Buffer): Buffer {
  return Buffer.concat([Buffer.from([message.length >> 8, message.length & 0xff]), message]);
}

export class MessageSplitter {
  /** The current message, with its length in front. */
  #message = Buffer.alloc(PREFIX);
  #filled = 0;

  /** Returns the messages that are complete now, with their lengths in front. */
  add(bytes: Buffer): Buffer[] {
    const messages: Buffer[] = [];
    for (let at = 0; at < bytes.length;) {
      const copied = bytes.copy(this.#message, this.#filled, at);
      this.#filled += copied;
      at += copied;
      if (this.#filled === PREFIX) this.#allocate();
      if (this.#filled < this.#message.length) continue;
      messages.push(this.#message);
      this.#message = Buffer.alloc(PREFIX);
      this.#filled = 0;
    }
    return messages;
  }

  /** Makes space for the message, whose length is known now. */
  #allocate(): void {
    const message = Buffer.allocUnsafe(PREFIX + this.#message.readUInt16BE());
    this.#message.copy(message);
    this.#message = message;
  }
}

/** Writes to a socket. If its buffer is full, pauses `from`, which has caused the data, until the buffer is empty. */
export function send(to: Socket, bytes: Buffer, from: Socket): void {
  if (to.write(bytes) || to.destroyed || from.isPaused()) return;
  from.pause();
  to.once('drain', () => from.resume());
}

/** Resets a connection. After `end`, Node can only destroy it. */
export function reset(socket: Socket | undefined): void {
  if (socket?.writableEnded === true) socket.destroy();
  else socket?.resetAndDestroy();
}
