import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Listeners } from './listeners.ts';

test('calls all listeners in order, and returns their results', () => {
  const event = new Listeners<[number], number>();
  assert.deepEqual(event.emit(3), []);
  event.add((value) => value + 1);
  event.add((value) => value * 2);
  assert.deepEqual(event.emit(3), [4, 6]);
});

test('counts its occurrences, with or without listeners', () => {
  const event = new Listeners();
  event.emit();
  event.add(() => assert.equal(event.count, 2));
  event.emit();
  assert.equal(event.count, 2);
});
