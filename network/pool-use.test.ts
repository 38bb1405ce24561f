import assert from 'node:assert/strict';
import { test } from 'node:test';
import { poolUse } from './pool-use.ts';

const [MESH, PLAIN] = ['docker network create --opt=weir.span=mesh shop', 'docker network create shop'];

function useWith(lines: string[], isMesh?: boolean): string {
  return poolUse({ isMesh }, () => lines.map((line) => line.split(' ')));
}

test('the clients that create networks decide only if they agree', () => {
  const cases = [
    [MESH, 'docker ps'],
    [PLAIN],
    [MESH, PLAIN],
    ['docker compose up'],
    [`${PLAIN} --config-from x`],
  ];
  assert.deepEqual(
    cases.map((lines) => useWith(lines)),
    ['mesh', 'other', 'unknown', 'unknown', 'unknown'],
  );
});

test('an announced network takes precedence over clients', () => {
  assert.deepEqual([useWith([PLAIN], true), useWith([MESH], false)], ['mesh', 'other']);
});
