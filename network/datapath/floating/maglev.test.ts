import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import test from 'node:test';
import type { Target } from '../service/frontend.ts';
import { MAGLEV_SIZE, maglevTable } from './maglev.ts';

function targetsOf(...weights: number[]): Target[] {
  return weights.map((weight, at) => ({ address: `10.210.0.${at + 2}`, port: 80, weight }));
}

test('the table does not depend on the order of the backends', () => {
  const targets = targetsOf(1, 5, 2, 2);
  assert.deepEqual(maglevTable(targets.toReversed()), maglevTable(targets));
});

test('the table is the one that hosts of other versions compute', () => {
  const text = maglevTable(targetsOf(1, 2, 3)).map(({ address }) => address);
  assert.equal(createHash('sha256').update(text.join()).digest('hex').slice(0, 16), '1c10375fa81be958');
});

test('each backend has the share of the positions that its weight says', () => {
  const targets = targetsOf(1, 10, 39, 50, 100);
  const table = maglevTable(targets);
  assert.equal(table.length, MAGLEV_SIZE);
  for (const target of targets) {
    const positions = table.filter((each) => each === target).length;
    assert.ok(
      Math.abs(positions - (MAGLEV_SIZE * target.weight) / 200) < 2,
      `${target.weight}: ${positions}`,
    );
  }
});

test('when one of ten backends leaves, the others keep nearly all their positions', () => {
  const [gone, ...others] = targetsOf(...Array<number>(10).fill(1));
  const after = maglevTable(others);
  const moved = maglevTable([gone!, ...others]).filter(
    (each, position) => each !== gone && each !== after[position],
  );
  assert.ok(moved.length < MAGLEV_SIZE * 0.05, `${moved.length}`);
});

test('the table of no backends is empty', () => {
  assert.deepEqual(maglevTable([]), []);
});
