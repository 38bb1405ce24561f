import assert from 'node:assert/strict';
import { test } from 'node:test';
import { findContainer, findOwner, ownerReference } from './container-reference.ts';

const ALL = [
  { id: 'db0011', name: 'web' },
  { id: 'cafe01', name: 'db0011' },
  { id: 'cafe02', name: 'db00' },
  { id: '', name: 'far' },
];
const nameOf = (text: string, minDigits?: number): string | undefined =>
  findContainer(ALL, text, minDigits)?.name;

test('a text means a whole ID before a name, and a name before the start of an ID', () => {
  assert.deepEqual(
    ['db0011', 'db00', 'db001', '/web', 'far'].map((text) => nameOf(text)),
    ['web', 'db00', 'web', 'web', 'far'],
  );
});

test('a text means no container if it is empty, too short for an ID, or the start of several', () => {
  for (const text of ['', '/', 'db0', 'cafe', '/db001']) assert.equal(nameOf(text), undefined, text);
  assert.equal(nameOf('db001', 12), undefined);
});

test('a namespace mode names its owner by a name or any start of an ID', () => {
  const modes = ['container:/web', 'container:d', 'container:', 'host'];
  assert.deepEqual(modes.map(ownerReference), ['web', 'd', undefined, undefined]);
  assert.equal(findOwner(ALL, 'd')?.name, 'web');
});
