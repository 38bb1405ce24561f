import assert from 'node:assert/strict';
import { test } from 'node:test';
import { NameRoom } from './name-room.ts';

test('addresses make room in the order of their end, and a search that finds few is not repeated for a second', () => {
  let now = 100;
  const room = new NameRoom({
    connected: async () => new Set(),
    isInRules: () => true,
    now: () => now,
    graceMs: 0,
  });
  const entries = [30, 10, 20].map((expires) => ({
    name: 'a.example',
    address: `198.51.100.${expires}`,
    container: 'bot',
    expires,
  }));
  const chosen = (): number[] => room.choose(entries, 1, 'bot').map(({ expires }) => expires);
  assert.deepEqual(chosen(), [10, 20, 30]);
  now += 999;
  assert.deepEqual(chosen(), []);
  now += 1;
  assert.deepEqual(chosen(), [10, 20, 30]);
});
