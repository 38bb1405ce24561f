import assert from 'node:assert/strict';
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';

/** Checks that the object can be loaded on Linux 5.10 and later, with and without BTF in the kernel. */
const SOURCES = new URL('../../../bpf/lib', import.meta.url).pathname;
const object = readFileSync(new URL('../../bpf/datapath.bpf.o', import.meta.url));

/** bpf_redirect_peer is the last helper of Linux 5.10. */
const LAST_HELPER = 155;
const SECTION = { programBits: 1, executable: 4 } as const;
const CODE = { call: 0x85, exit: 0x95, jump: 0x05, wide: 0x18 } as const;
const CLASS = { jump: 5, jump32: 6, mask: 7 } as const;

interface Instruction {
  code: number;
  /** The helper function that the instruction calls. */
  helper?: number;
  /** Indexes of possible next instructions. */
  next: number[];
}

/** Returns the code sections of a 64-bit little-endian ELF object. */
function codeSections(): Buffer[] {
  const table = Number(object.readBigUInt64LE(40));
  const [size, count] = [object.readUInt16LE(58), object.readUInt16LE(60)];
  const headers = Array.from({ length: count }, (_, i) => object.subarray(table + i * size));
  const code = headers.filter(
    (header) => header.readUInt32LE(4) === SECTION.programBits && header.readUInt32LE(8) & SECTION.executable,
  );
  return code.map((header) => {
    const start = Number(header.readBigUInt64LE(24));
    return object.subarray(start, start + Number(header.readBigUInt64LE(32)));
  });
}

function instructions(section: Buffer): Map<number, Instruction> {
  const found = new Map<number, Instruction>();
  for (let i = 0; i < section.length / 8; i++) {
    const code = section.readUInt8(i * 8);
    const target = i + 1 + section.readInt16LE(i * 8 + 2);
    const isHelper = code === CODE.call && section.readUInt8(i * 8 + 1) >> 4 === 0;
    const helper = isHelper ? { helper: section.readInt32LE(i * 8 + 4) } : {};
    found.set(i, { code, ...helper, next: successors(code, i, target) });
    if (code === CODE.wide) i += 1;
  }
  return found;
}

function successors(code: number, at: number, target: number): number[] {
  if (code === CODE.exit) return [];
  if (code === CODE.jump) return [target];
  if (code === CODE.wide) return [at + 2];
  const isBranch = (code & CLASS.mask) === CLASS.jump && code !== CODE.call;
  return isBranch ? [at + 1, target] : [at + 1];
}

/** Depth-first search. An instruction that leads to one on the current path closes a loop. */
function findLoops(code: Map<number, Instruction>): number[] {
  const loops: number[] = [];
  const state = new Map<number, 'open' | 'done'>();
  for (const start of code.keys()) {
    const stack = [start];
    while (stack.length > 0) {
      const at = stack.at(-1) ?? 0;
      const next = code.get(at)?.next ?? [];
      const isFirst = !state.has(at);
      if (isFirst) state.set(at, 'open');
      if (isFirst && next.some((to) => state.get(to) === 'open')) loops.push(at);
      const fresh = next.find((to) => code.has(to) && !state.has(to));
      if (fresh !== undefined) stack.push(fresh);
      else state.set(stack.pop() ?? 0, 'done');
    }
  }
  return loops;
}

const sections = codeSections().map(instructions);

test('finds the code of the object', () => {
  assert.ok(sections.reduce((sum, section) => sum + section.size, 0) > 1000);
});

test('the only loop is that of multicast_copy: Linux 6.1 and older refuse some, but not this one', () => {
  assert.equal(sections.flatMap(findLoops).length, 1);
});

test('the code only uses helpers and instructions of Linux 5.10', () => {
  const all = sections.flatMap((section) => [...section.values()]);
  assert.deepEqual(
    [...new Set(all.map(({ helper = 0 }) => helper))].filter((helper) => helper > LAST_HELPER),
    [],
  );
  assert.deepEqual(
    all.filter(({ code }) => (code & CLASS.mask) === CLASS.jump32),
    [],
  );
});

test('global functions only have number parameters, which work without BTF', () => {
  const text = readdirSync(SOURCES, { recursive: true, encoding: 'utf8' })
    .filter((name) => name.endsWith('.h'))
    .map((name) => readFileSync(join(SOURCES, name), 'utf8'))
    .join('\n');
  const parameters = [...text.matchAll(/^__noinline \w+ \w+\(([^)]*)\)$/gm)].map(([, list = '']) =>
    list.split(', '),
  );
  assert.ok(parameters.length > 0);
  assert.deepEqual(
    parameters.flat().filter((parameter) => !/^(void|__u(32|64) \w+)$/.test(parameter)),
    [],
  );
});

// Before Linux 6.4, a compiled program gets the error of these helpers in 32 bits, so it looks like a positive number.
test('tells the failure of a map operation from zero, and not by its sign or value', () => {
  const folder = join(SOURCES, '..');
  const comparison = /bpf_map_(update|delete|push|pop|peek)_elem\([^;{]*?\)\s*([<>]=? 0|[=!]= -)/;
  const wrong = readdirSync(folder, { recursive: true, encoding: 'utf8' }).filter(
    (name) => /\.[ch]$/.test(name) && comparison.test(readFileSync(join(folder, name), 'utf8')),
  );
  assert.deepEqual(wrong, []);
});
