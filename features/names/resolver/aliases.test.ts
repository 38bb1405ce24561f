import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Aliases } from './aliases.ts';

test('an alias counts for its target until its time to live ends', () => {
  let now = 0;
  const aliases = new Aliases(() => now);
  aliases.add('www.example', [{ name: 'cdn.test', ttl: 60 }]);
  now = 59_000;
  assert.deepEqual([aliases.of('cdn.test'), aliases.of('other.test')], [['www.example'], []]);
  now = 60_000;
  assert.deepEqual(aliases.of('cdn.test'), []);
});

test('an alias leads through further ones, but not for longer than it is valid itself', () => {
  let now = 0;
  const aliases = new Aliases(() => now);
  aliases.add('www.example', [{ name: 'cdn.test', ttl: 60 }]);
  aliases.add('cdn.test', [{ name: 'edge.test', ttl: 600 }]);
  assert.deepEqual(aliases.of('edge.test'), ['www.example', 'cdn.test']);
  now = 60_000;
  assert.deepEqual(aliases.of('edge.test'), ['cdn.test']);
});

test('the oldest aliases of a client make room for new ones', () => {
  const aliases = new Aliases(() => 0);
  for (let at = 0; at < 10_000; at++) aliases.add('www.example', [{ name: `n${at}.test`, ttl: 60 }]);
  assert.deepEqual([aliases.of('n0.test'), aliases.of('n9999.test')], [[], ['www.example']]);
});

test('a name is no alias of itself, and an alias that is repeated makes room last', () => {
  const aliases = new Aliases(() => 0);
  const names = Array.from({ length: 16 }, (_, at) => `n${at}.example`);
  for (const name of [...names, 'n0.example', 'cdn.test', 'new.example'])
    aliases.add(name, [{ name: 'cdn.test', ttl: 60 }]);
  assert.deepEqual(aliases.of('cdn.test'), [...names.slice(2), 'n0.example', 'new.example']);
});

test('valid aliases outlast the removal of expired ones', () => {
  let now = 0;
  const aliases = new Aliases(() => now);
  aliases.add('www.example', [
    { name: 'short.test', ttl: 60 },
    { name: 'long.test', ttl: 600 },
  ]);
  now = 120_000;
  aliases.add('www.example', []);
  assert.deepEqual(aliases.of('long.test'), ['www.example']);
});

test('expired aliases make room before a valid one does', () => {
  let now = 0;
  const aliases = new Aliases(() => now);
  const brief = Array.from({ length: 8191 }, (_, at) => ({ name: `n${at}.test`, ttl: 60 }));
  aliases.add('www.example', [{ name: 'long.test', ttl: 600 }, ...brief]);
  now = 120_000;
  aliases.add('www.example', [{ name: 'new.test', ttl: 60 }]);
  assert.deepEqual(aliases.of('long.test'), ['www.example']);
});
