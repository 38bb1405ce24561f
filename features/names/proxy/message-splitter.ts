/** Splits a TCP stream into DNS messages. Each one follows its length in two bytes (RFC 1035, section 4.2.2). */

const PREFIX = 2;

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
