import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { AuditChange } from '../../base/core/index.ts';
import { SecretUses } from './secret-uses.ts';

const at = (ms: number): string => `1970-01-01T00:00:00.00${ms}Z`;

function setUp() {
  const lines: AuditChange[] = [];
  const uses = new SecretUses((line) => lines.push(line));
  const use = (name: string, time = 0, container = 'agent'): void =>
    uses.add({ secret: 'key', client: { container }, name, time });
  return { lines, uses, use };
}

test('the first use by each container is written at once, and further ones as a count', () => {
  const { lines, uses, use } = setUp();
  for (const time of [1, 2, 3, 4]) use('a.example', time);
  use('a.example', 5, 'other');
  assert.equal(lines.length, 2);
  uses.flush();
  const line = { event: 'secret.use', secret: 'key', container: 'agent' };
  assert.deepEqual(lines, [
    { ...line, requests: { 'a.example': 1 }, first: at(1), last: at(1) },
    { ...line, container: 'other', requests: { 'a.example': 1 }, first: at(5), last: at(5) },
    { ...line, requests: { 'a.example': 3 }, first: at(2), last: at(4) },
  ]);
});

test('a use after a period without any is written at once again', () => {
  const { lines, uses, use } = setUp();
  use('a.example');
  uses.flush();
  uses.flush();
  use('a.example');
  assert.equal(lines.length, 2);
});

test('a container with ever new names gets one line in each period, and no use is lost', () => {
  const { lines, uses, use } = setUp();
  for (let period = 0; period < 10; period++) {
    for (let at = 0; at < 1000; at++) use(`n${period}-${at}.example`);
    uses.flush();
  }
  assert.equal(lines.length, 16 + 10);
  assert.deepEqual(lines.at(-1)?.['requests'], { '*': 1000 });
  const counts = lines.flatMap((line) => Object.values(line['requests'] as Record<string, number>));
  assert.equal(
    counts.reduce((sum, count) => sum + count),
    10_000,
  );
});

test('each period has its own count, and clients without a container are counted by their addresses', () => {
  const { lines, uses } = setUp();
  const use = (address: string, time: number): void =>
    uses.add({ secret: 'key', client: { address }, name: 'a', time });
  for (const address of ['10.0.0.1', '10.0.0.2']) use(address, 1);
  for (const time of [2, 3]) {
    use('10.0.0.1', time);
    uses.flush();
  }
  uses.flush();
  assert.deepEqual(
    lines.map(({ address, requests, first }) => [address, requests, first]),
    [
      ['10.0.0.1', { a: 1 }, at(1)],
      ['10.0.0.2', { a: 1 }, at(1)],
      ['10.0.0.1', { a: 1 }, at(2)],
      ['10.0.0.1', { a: 1 }, at(3)],
    ],
  );
});
