import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Aliases } from './dns-rules.ts';

test('an alias counts for the client that has got it, until its time to live ends', () => {
  let now = 0;
  const aliases = new Aliases(() => now);
  aliases.add('bot', 'www.example', [{ name: 'cdn.test', ttl: 60 }]);
  now = 59_000;
  assert.deepEqual([aliases.of('bot', 'cdn.test'), aliases.of('other', 'cdn.test')], [['www.example'], []]);
  now = 60_000;
  assert.deepEqual(aliases.of('bot', 'cdn.test'), []);
});

test('an alias leads through further ones, but not for longer than it is valid itself', () => {
  let now = 0;
  const aliases = new Aliases(() => now);
  aliases.add('bot', 'www.example', [{ name: 'cdn.test', ttl: 60 }]);
  aliases.add('bot', 'cdn.test', [{ name: 'edge.test', ttl: 600 }]);
  assert.deepEqual(aliases.of('bot', 'edge.test'), ['www.example', 'cdn.test']);
  now = 60_000;
  assert.deepEqual(aliases.of('bot', 'edge.test'), ['cdn.test']);
});

test('the oldest aliases of a client make room for new ones', () => {
  const aliases = new Aliases(() => 0);
  for (let at = 0; at < 10_000; at++) aliases.add('bot', 'www.example', [{ name: `n${at}.test`, ttl: 60 }]);
  assert.deepEqual([aliases.of('bot', 'n0.test'), aliases.of('bot', 'n9999.test')], [[], ['www.example']]);
});
