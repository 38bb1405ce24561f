/** The encoding of ASN.1 in certificates (X.690). */

export const TAG = {
  boolean: 0x01,
  integer: 0x02,
  bits: 0x03,
  octets: 0x04,
  id: 0x06,
  text: 0x0c,
  shortTime: 0x17,
  time: 0x18,
  sequence: 0x30,
  set: 0x31,
  implicit: 0x80,
  explicit: 0xa0,
};

export function id(hex: string): Buffer {
  return der(TAG.id, Buffer.from(hex, 'hex'));
}

export function der(tag: number, ...parts: Buffer[]): Buffer {
  const content = Buffer.concat(parts);
  const digits: number[] = [];
  for (let rest = content.length; rest > 0; rest >>= 8) digits.unshift(rest & 0xff);
  const length = content.length < 0x80 ? [content.length] : [0x80 | digits.length, ...digits];
  return Buffer.concat([Buffer.of(tag, ...length), content]);
}

/** Returns the elements inside a sequence, which must be well-formed. */
export function elementsOf(sequence: Buffer): Buffer[] {
  const contentAt = (at: number): number => at + 2 + Math.max(0, sequence[at + 1]! - 0x80);
  const elements: Buffer[] = [];
  for (let at = contentAt(0); at < sequence.length; at += elements.at(-1)!.length) {
    const start = contentAt(at);
    const length = start === at + 2 ? sequence[at + 1]! : sequence.readUIntBE(at + 2, start - at - 2);
    elements.push(sequence.subarray(at, start + length));
  }
  return elements;
}
