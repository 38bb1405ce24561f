/** Computes from a compiled object how much stack each program needs, as the verifier does (check_max_stack_depth). */

export interface CallChain {
  /** Sum of the rounded frames. */
  bytes: number;
  /** From the program to the innermost function, with the size of each frame before rounding. */
  frames: { name: string; bytes: number }[];
}

interface Section {
  type: number;
  bytes: Buffer;
  link: number;
  info: number;
}

interface ElfSymbol {
  name: string;
  isFunction: boolean;
  section: number;
  start: number;
  size: number;
}

/** Linux 5.10 and 6.1 round each frame up to this, also an empty one. Later kernels may round less. */
const FRAME_UNIT = 32;
const SECTION = { symbols: 2, relocations: 9, headerSize: 64 };
const SYMBOL = { function: 2, size: 24 };
const RELOCATION_SIZE = 16;
const INSTRUCTION_SIZE = 8;
const CLASS = { load: 1, storeConstant: 2, store: 3 };
const OPCODE = { addConstant: 0x07, call: 0x85, move: 0xbf };
/** The source register of a call to a function of the object, and not to a helper. */
const PSEUDO_CALL = 1;
const FRAME_POINTER = 10;

/** Returns the deepest call chain of each program, by its name. Programs are the functions that no other one calls. */
export function deepestChains(elf: Buffer): Map<string, CallChain> {
  const sections = sectionsOf(elf);
  const symbols = symbolsOf(sections);
  const functions = symbols.filter(({ isFunction }) => isFunction);
  const callees = new Map(functions.map((each) => [each, calleesOf(each, sections, symbols)]));
  const chainOf = (caller: ElfSymbol): CallChain => {
    const bytes = frameSize(instructionsOf(caller, sections));
    const [deepest] = Array.from(callees.get(caller)!, chainOf).toSorted((a, b) => b.bytes - a.bytes);
    return {
      bytes: Math.ceil(Math.max(bytes, 1) / FRAME_UNIT) * FRAME_UNIT + (deepest?.bytes ?? 0),
      frames: [{ name: caller.name, bytes }, ...(deepest?.frames ?? [])],
    };
  };
  const programs = functions.filter((each) => ![...callees.values()].some((called) => called.has(each)));
  return new Map(programs.map((program) => [program.name, chainOf(program)]));
}

/** A function reaches its frame by an offset from r10, or by `rX = r10; rX += offset`. */
function frameSize(instructions: readonly Buffer[]): number {
  const offsets = instructions.map((instruction, at) => {
    const { opcode, destination, source, offset } = decode(instruction);
    if ((opcode & 7) === CLASS.load) return source === FRAME_POINTER ? offset : 0;
    if ((opcode & 7) === CLASS.store || (opcode & 7) === CLASS.storeConstant)
      return destination === FRAME_POINTER ? offset : 0;
    if (opcode !== OPCODE.move || source !== FRAME_POINTER) return 0;
    const next = decode(instructions[at + 1]!);
    if (next.opcode === OPCODE.addConstant && next.destination === destination) return next.constant;
    throw new Error('a copy of r10 is not followed by its offset, so the size of the frame is unknown');
  });
  return Math.max(...offsets.map((offset) => -offset), 0);
}

/** The target of a call is relative to the symbol of its relocation, or to the call itself if it has none. */
function calleesOf(caller: ElfSymbol, sections: Section[], symbols: ElfSymbol[]): Set<ElfSymbol> {
  const table = sections.find(({ type, info }) => type === SECTION.relocations && info === caller.section);
  const relocations = split(table?.bytes ?? Buffer.alloc(0), RELOCATION_SIZE);
  const bases = new Map(relocations.map((each) => [each.readUInt32LE(0), symbols[each.readUInt32LE(12)]]));
  const callees = instructionsOf(caller, sections).flatMap((instruction, at) => {
    const { opcode, source, constant } = decode(instruction);
    if (opcode !== OPCODE.call || source !== PSEUDO_CALL) return [];
    const place = caller.start + at * INSTRUCTION_SIZE;
    const base = bases.get(place) ?? { section: caller.section, start: place };
    const start = base.start + (constant + 1) * INSTRUCTION_SIZE;
    const callee = symbols.find(
      (each) => each.isFunction && each.section === base.section && each.start === start,
    );
    if (callee === undefined) throw new Error(`instruction ${at} of ${caller.name} calls no function`);
    return callee;
  });
  return new Set(callees);
}

function decode(
  instruction: Buffer,
): Record<'opcode' | 'destination' | 'source' | 'offset' | 'constant', number> {
  return {
    opcode: instruction.readUInt8(0),
    destination: instruction.readUInt8(1) & 15,
    source: instruction.readUInt8(1) >> 4,
    offset: instruction.readInt16LE(2),
    constant: instruction.readInt32LE(4),
  };
}

function instructionsOf({ section, start, size }: ElfSymbol, sections: Section[]): Buffer[] {
  return split(sections[section]!.bytes.subarray(start, start + size), INSTRUCTION_SIZE);
}

/** Reads each Elf64_Shdr. */
function sectionsOf(elf: Buffer): Section[] {
  const [start, count] = [elf.readUInt32LE(40), elf.readUInt16LE(60)];
  return split(elf.subarray(start, start + count * SECTION.headerSize), SECTION.headerSize).map((header) => ({
    type: header.readUInt32LE(4),
    bytes: elf.subarray(header.readUInt32LE(24), header.readUInt32LE(24) + header.readUInt32LE(32)),
    link: header.readUInt32LE(40),
    info: header.readUInt32LE(44),
  }));
}

/** Reads each Elf64_Sym. */
function symbolsOf(sections: Section[]): ElfSymbol[] {
  const table = sections.find(({ type }) => type === SECTION.symbols)!;
  const names = sections[table.link]!.bytes;
  return split(table.bytes, SYMBOL.size).map((symbol) => ({
    name: names.toString('utf8', symbol.readUInt32LE(0), names.indexOf(0, symbol.readUInt32LE(0))),
    isFunction: (symbol.readUInt8(4) & 15) === SYMBOL.function,
    section: symbol.readUInt16LE(6),
    start: symbol.readUInt32LE(8),
    size: symbol.readUInt32LE(16),
  }));
}

function split(bytes: Buffer, size: number): Buffer[] {
  return Array.from({ length: bytes.length / size }, (_, at) => bytes.subarray(at * size, (at + 1) * size));
}
