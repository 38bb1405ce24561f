import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Attempts } from './attempts.ts';

test('after many wrong passwords from all over, only the clients that have a login can try', () => {
  const attempts = new Attempts({ now: () => 0 });
  for (let at = 0; at < 100; at++) attempts.begin(`198.51.100.${at}`, []);
  const known = ['192.0.2.1', '192.0.2.2'];
  for (const client of known) attempts.begin(client, known);
  for (const others of [known, []])
    assert.throws(() => attempts.begin('192.0.2.3', others), { code: 'LOGIN_LIMITED' });
});
