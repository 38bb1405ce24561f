/** A list of texts of fixed length. Short ones are outside of the heap, where they cost no garbage collection. */

const CELL_SIZE = 128;
/** In place of a length: the text is not in its cell. */
const ELSEWHERE = 255;

export class TextCells {
  readonly #bytes: Uint8Array;
  readonly #lengths: Uint8Array;
  readonly #others = new Map<number, string>();

  constructor(count: number) {
    this.#bytes = new Uint8Array(count * CELL_SIZE);
    this.#lengths = new Uint8Array(count).fill(ELSEWHERE);
  }

  set(cell: number, text: string | undefined): void {
    const fits = text !== undefined && this.#write(cell * CELL_SIZE, text);
    this.#lengths[cell] = fits ? text.length : ELSEWHERE;
    if (fits || text === undefined) this.#others.delete(cell);
    else this.#others.set(cell, text);
  }

  get(cell: number): string | undefined {
    const length = this.#lengths[cell]!;
    if (length === ELSEWHERE) return this.#others.get(cell);
    return Buffer.from(this.#bytes.buffer, cell * CELL_SIZE, length).toString('latin1');
  }

  /** Returns false if the text is too long, or has a character that needs more than a byte. */
  #write(offset: number, text: string): boolean {
    if (text.length > CELL_SIZE) return false;
    let all = 0;
    for (let at = 0; at < text.length; at++) all |= this.#bytes[offset + at] = text.charCodeAt(at);
    return all <= 0xff;
  }
}
