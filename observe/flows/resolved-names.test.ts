import assert from 'node:assert/strict';
import test from 'node:test';
import { ResolvedNames } from './resolved-names.ts';

test('each container has its own names for an address, the newest hundred first', () => {
  const names = new ResolvedNames();
  for (const name of ['a.test', 'b.test', 'a.test']) names.add('one', name, ['192.0.2.1']);
  for (let at = 0; at < 102; at++) names.add('two', `n${at}.test`, ['192.0.2.1']);
  assert.deepEqual(names.namesOf('one', '192.0.2.1'), ['a.test', 'b.test']);
  assert.deepEqual(names.namesOf('three', '192.0.2.1'), []);
  assert.equal(names.all().length, 102);
});

test('a container with many names loses its own, and the total is limited', () => {
  const names = new ResolvedNames();
  const fill = (container: string, count: number): void => {
    for (let at = 0; at < count; at++) names.add(container, 'a.test', [`10.0.${at >> 8}.${at & 0xff}`]);
  };
  fill('quiet', 1);
  fill('busy', 30_000);
  assert.deepEqual([names.all().length, names.namesOf('quiet', '10.0.0.0')], [2_001, ['a.test']]);
  for (let at = 0; at < 10; at++) fill(`other${at}`, 2_000);
  assert.deepEqual([names.all().length, names.namesOf('quiet', '10.0.0.0')], [20_000, []]);
});

test('finds the name that was the newest at a time, also if answers repeat or arrive out of order', () => {
  const names = new ResolvedNames();
  for (const [at, name] of ['a.test', 'b.test', 'a.test', 'c.test'].entries())
    names.add('one', name, ['192.0.2.1'], BigInt(10 * at));
  for (const name of ['x.test', 'y.test']) names.add('two', name, ['192.0.2.1'], 1n);
  assert.deepEqual(
    [5n, 15n, 25n, 35n].map((time) => names.nameAt('one', '192.0.2.1', time)),
    ['a.test', 'b.test', 'a.test', 'c.test'],
  );
});
