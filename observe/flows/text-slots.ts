/** A list of texts of fixed length. Short ones are outside of the heap, where they cost no garbage collection. */

const SLOT_SIZE = 128;
/** In place of a length: the text is not in its slot. */
const ELSEWHERE = 255;

export class TextSlots {
  readonly #bytes: Uint8Array;
  readonly #lengths: Uint8Array;
  readonly #others = new Map<number, string>();

  constructor(count: number) {
    this.#bytes = new Uint8Array(count * SLOT_SIZE);
    this.#lengths = new Uint8Array(count).fill(ELSEWHERE);
  }

  set(slot: number, text: string | undefined): void {
    const fits = text !== undefined && this.#write(slot * SLOT_SIZE, text);
    this.#lengths[slot] = fits ? text.length : ELSEWHERE;
    if (fits || text === undefined) this.#others.delete(slot);
    else this.#others.set(slot, text);
  }

  get(slot: number): string | undefined {
    const length = this.#lengths[slot]!;
    if (length === ELSEWHERE) return this.#others.get(slot);
    return Buffer.from(this.#bytes.buffer, slot * SLOT_SIZE, length).toString('latin1');
  }

  /** Returns false if the text is too long, or has a character that needs more than a byte. */
  #write(offset: number, text: string): boolean {
    if (text.length > SLOT_SIZE) return false;
    let all = 0;
    for (let at = 0; at < text.length; at++) all |= this.#bytes[offset + at] = text.charCodeAt(at);
    return all <= 0xff;
  }
}
