/**
 * Adds a chain of weir to a table of iptables-legacy, or removes it. weir needs that, for example, to accept its
 * containers' traffic in a FORWARD chain that drops by default. A "branch" is such a chain, together with the one jump
 * to it from the built-in chain `from`.
 *
 * The kernel can only replace a whole table, which is one array of entries (rules) in which jumps are byte offsets. So
 * this file reads the table, splits it into chains, inserts the branch, corrects all offsets, and writes everything
 * back with the former packet counters.
 */
import { closeSync, openSync } from 'node:fs';
import { libc, writePointer } from '../ebpf/libbpf.ts';
import { ERRNO, KernelError } from '../failure.ts';
import { lockFolder } from '../host/folder-lock.ts';
import { isContained } from '../host/host-view.ts';
import { HOOKS, matchesOf, targetOf } from './chain.ts';
import type { Branch, Chain, NewFirewallRule } from './chain.ts';
import {
  callSocket,
  decodeEntries,
  DEVICE_NAME,
  FAMILIES,
  INFO,
  readTable,
  TARGET,
  decodeText,
  VERDICT,
} from './legacy.ts';
import type { Entry, Table } from './legacy.ts';

const SET = { table: 64, counters: 65 } as const;
/** Offsets in struct ipt_replace. */
const REPLACE = {
  hooks: 32,
  count: 36,
  size: 40,
  starts: 44,
  policies: 64,
  formerCount: 84,
  former: 88,
  first: 96,
} as const;
/** Offsets in struct xt_counters_info. */
const COUNTERS = { count: 32, first: 40 } as const;
/** Size of struct xt_counters, with which the fixed part of an entry ends. */
const COUNTER_SIZE = 16;
const REVISION = 31;

/** The entries of a chain, with its policy or implicit RETURN. The heading of a chain is a block of its own. */
interface Block {
  /** Offset in the former table, by which jumps and hooks refer to the block. */
  start: number;
  entries: Entry[];
}

/** A placeholder for the offset of a chain that the former table does not have. */
const NEW_START = 0x7fff_ffff;

/** Replaces the chain `name` and the jumps of `from` to it, or removes them if `branch` is undefined. */
export function writeLegacyBranch(from: Chain, name: string, branch: Branch | undefined): void {
  const lock = lockTables();
  try {
    rewrite(from, name, branch);
  } finally {
    lock[Symbol.dispose]();
  }
}

function rewrite(from: Chain, name: string, branch: Branch | undefined): void {
  const table: Table = { family: from.family === 'ip6' ? 'ip6' : 'ip', table: from.table };
  const { info, entries } = readTable(table);
  const blocks = decodeBlocks(info, entries);
  const start = info.readUInt32LE(INFO.starts + 4 * HOOKS.indexOf(from.hook ?? 'forward'));
  const source = blocks.find((block) => block.start === start);
  // the block has the chain's rules and its policy; another count means that `from` is out of date
  if (source?.entries.length !== from.rules.length + 1)
    throw new KernelError(`write chain ${from.name} of iptables-legacy`, ERRNO.EAGAIN, 'it has just changed');
  const heading = blocks.findIndex(
    ({ entries: [first] }) => first?.target === 'ERROR' && decodeText(first.data) === name,
  );
  const [, former] = heading < 0 ? [] : blocks.splice(heading, 2);
  // remove the jumps to the former chain: an entry without a target name has a verdict or a jump's offset as its data
  source.entries = source.entries.filter(
    ({ target, data }) => target !== '' || data.readInt32LE() !== former?.start,
  );
  if (branch !== undefined) {
    const chainStart = former?.start ?? NEW_START;
    source.entries.splice(branch.position, 0, ...newEntry(table, {}, verdictTarget(chainStart)));
    blocks.splice(-1, 0, ...newChain(table, branch, chainStart)); // the last entry marks the end of the table
  }
  replace(table, info, blocks);
}

/** Takes the lock of the program iptables, so that neither overwrites a change of the other. */
function lockTables(): Disposable {
  const path = `${isContained() ? '/host' : ''}/run/xtables.lock`;
  closeSync(openSync(path, 'a', 0o600));
  const lock = lockFolder(path);
  if (lock === undefined) throw new KernelError(`lock ${path}`, ERRNO.EAGAIN, 'another program has the lock');
  return lock;
}

function decodeHooks(info: Buffer): number[] {
  return [...HOOKS.keys()].filter((hook) => (info.readUInt32LE(INFO.hooks) & (1 << hook)) !== 0);
}

function decodeBlocks(info: Buffer, entries: readonly Entry[]): Block[] {
  const starts = new Set(decodeHooks(info).map((hook) => info.readUInt32LE(INFO.starts + 4 * hook)));
  const blocks: Block[] = [];
  for (const [index, entry] of entries.entries()) {
    if (starts.has(entry.at) || entry.target === 'ERROR' || entries[index - 1]?.target === 'ERROR')
      blocks.push({ start: entry.at, entries: [] });
    blocks.at(-1)?.entries.push(entry);
  }
  return blocks;
}

function newChain(table: Table, { name, rules }: Branch, start: number): Block[] {
  const title = Buffer.alloc(32);
  title.write(name);
  const entries = rules.flatMap((rule) => newEntry(table, rule, encodeTarget(rule)));
  return [
    { start: -1, entries: newEntry(table, {}, extension('ERROR', title)) },
    { start, entries: [...entries, ...newEntry(table, {}, verdictTarget(VERDICT.return))] },
  ];
}

function newEntry(table: Table, rule: Partial<NewFirewallRule>, target: Buffer): Entry[] {
  const { input, output } = rule;
  const layout = FAMILIES[table.family];
  const matches = matchesOf(rule).map(({ name, data, revision }) => extension(name, data, revision));
  const entry = Buffer.concat([Buffer.alloc(layout.size), ...matches, target]);
  for (const [side, device] of [input, output].entries()) {
    if (device === undefined) continue;
    const at = layout.devices + side * DEVICE_NAME;
    const length = entry.write(device, at) + (device.endsWith('+') ? -1 : 1);
    entry.fill(0xff, at + 2 * DEVICE_NAME, at + 2 * DEVICE_NAME + length); // the mask of the name
  }
  entry.writeUInt16LE(entry.length - target.length, layout.target);
  entry.writeUInt16LE(entry.length, layout.next);
  return decodeEntries(table, entry);
}

function encodeTarget({ action }: NewFirewallRule): Buffer {
  if (typeof action === 'string') return verdictTarget(VERDICT[action]);
  const { name, data, revision } = targetOf(action);
  return extension(name, data, revision);
}

function verdictTarget(verdict: number): Buffer {
  const data = Buffer.alloc(8);
  data.writeInt32LE(verdict);
  return extension('', data);
}

/** Encodes struct xt_entry_target or xt_entry_match. */
function extension(name: string, data: Buffer, revision = 0): Buffer {
  const all = Buffer.concat([Buffer.alloc(TARGET.data), data]);
  all.writeUInt16LE(all.length);
  all.write(name, TARGET.name);
  all.writeUInt8(revision, REVISION);
  return all;
}

/** Corrects the jumps, and returns the new offsets of the first and last entry of each block, by its former start. */
function relocate(blocks: readonly Block[]): Map<number, { first: number; last: number }> {
  const moved = new Map<number, { first: number; last: number }>();
  let end = 0;
  for (const { start, entries } of blocks) {
    const first = end;
    for (const { bytes } of entries) end += bytes.length;
    moved.set(start, { first, last: end - (entries.at(-1)?.bytes.length ?? 0) });
  }
  let next = 0;
  for (const { bytes, target, data } of blocks.flatMap(({ entries }) => entries)) {
    next += bytes.length;
    // a rule without a target jumps to the next entry
    if (target === '' && data.readInt32LE() >= 0)
      data.writeInt32LE(moved.get(data.readInt32LE())?.first ?? next);
  }
  return moved;
}

/** Replaces the kernel's table by the blocks. That resets all counters, so a second call adds the former ones again. */
function replace(table: Table, info: Buffer, blocks: readonly Block[]): void {
  const moved = relocate(blocks);
  const entries = blocks.flatMap((block) => block.entries.map(({ bytes }) => bytes));
  const request = Buffer.concat([Buffer.alloc(REPLACE.first), ...entries]);
  request.writeUInt32LE(info.readUInt32LE(INFO.hooks), REPLACE.hooks);
  request.writeUInt32LE(entries.length, REPLACE.count);
  request.writeUInt32LE(request.length - REPLACE.first, REPLACE.size);
  for (const hook of decodeHooks(info)) {
    const { first = 0, last = 0 } = moved.get(info.readUInt32LE(INFO.starts + 4 * hook)) ?? {};
    request.writeUInt32LE(first, REPLACE.starts + 4 * hook);
    request.writeUInt32LE(last, REPLACE.policies + 4 * hook);
  }
  const formerCount = info.readUInt32LE(INFO.count);
  request.writeUInt32LE(formerCount, REPLACE.formerCount);
  writePointer(request, Buffer.alloc(formerCount * COUNTER_SIZE), REPLACE.former);
  set(table, SET.table, request);
  const { size } = FAMILIES[table.family];
  const counted = entries.map((entry) => entry.subarray(size - COUNTER_SIZE, size));
  const counters = Buffer.concat([Buffer.alloc(COUNTERS.first), ...counted]);
  counters.writeUInt32LE(entries.length, COUNTERS.count);
  set(table, SET.counters, counters);
}

function set(table: Table, option: number, value: Buffer): void {
  value.write(table.table);
  callSocket(table, 'write', (fd, level) => libc().setsockopt(fd, level, option, value, value.length));
}
