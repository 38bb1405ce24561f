import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import { DROP_REASONS } from '../base/core/index.ts';
import { dropReason } from './drop-reason.ts';
import { DropReason } from './layout.gen.ts';

const CILIUM = { first: 130, last: 205 } as const;
const WEIR = { first: 210, last: 254 } as const;

const header = readFileSync(new URL('../../bpf/lib/drop.h', import.meta.url), 'utf8');
const inHeader = [...header.matchAll(/^\t(DROP_\w+) = (\d+),$/gm)].map(([, name, code]) => [
  name,
  Number(code),
]);

test('the generated list equals the reasons in drop.h', () => {
  assert.deepEqual(Object.entries(DropReason), inHeader);
});

test('the table has each reason of drop.h', () => {
  const codes = Object.values(DropReason).filter((code) => code !== 0);
  assert.deepEqual(new Set(Object.keys(DROP_REASONS).map(Number)), new Set(codes));
  assert.equal(new Set(Object.values(DROP_REASONS).map(([name]) => name)).size, codes.length);
});

test('drop reasons have unique numbers and texts', () => {
  const codes = Object.values(DropReason);
  assert.equal(new Set(codes).size, codes.length);
  assert.equal(new Set(codes.map(dropReason)).size, codes.length);
});

test('numbers of drop reasons are in the range of Cilium or of weir', () => {
  const within = (code: number, range: { first: number; last: number }): boolean =>
    code >= range.first && code <= range.last;
  const others = Object.values(DropReason).filter(
    (code) => code !== 0 && !within(code, CILIUM) && !within(code, WEIR),
  );
  assert.deepEqual(others, []);
});

test('an unknown drop reason is shown as its number', () => {
  assert.equal(dropReason(DropReason.DROP_POLICY), 'Policy denied');
  assert.equal(dropReason(7), 'reason 7');
});
