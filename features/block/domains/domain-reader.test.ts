import assert from 'node:assert/strict';
import { test } from 'node:test';
import { DomainReader } from './domain-reader.ts';

/** Returns the names in the lines of a file, and the reasons for which lines were skipped. */
function read(...lines: string[]): { names: string[]; skipped: string[] } {
  const names: string[] = [];
  const reader = new DomainReader(({ name }) => names.push(name));
  for (const [at, line] of lines.entries()) assert.ok(reader.take(line, at + 1), line);
  return { names, skipped: reader.warnings('f').map((text) => /\((.*?)\), first/.exec(text)?.[1] ?? text) };
}

test('each kind of line that blocks no domain is skipped with its own reason', () => {
  for (const [line, reason] of [
    ['127.0.0.1 localhost.localdomain', 'names of the machine itself'],
    ['20.0.0.1', 'addresses, which need a file of their own'],
    ['20.0.0.1 nas.test', 'names with a real address'],
    ['news.test##.ad', 'rules for parts of a page'],
  ] as const)
    assert.deepEqual(read('ads.test # the first', line), { names: ['ads.test'], skipped: [reason] });
});

test('a file has domains also if its first line is a hosts line, or a rule that is skipped', () => {
  assert.deepEqual(read('0.0.0.0 ads.test').names, ['ads.test']);
  for (const first of ['||news.test^$third-party', '/^ad[0-9]$/'])
    assert.deepEqual(read(first, 'ads.test').names, ['ads.test']);
});

test('a line of more than a megabyte is refused', () => {
  assert.throws(() => read('ads.test', 'a'.repeat((1 << 20) + 1)), { code: 'BLOCK_LIST_INVALID' });
});
