import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { temporaryFolder } from '../../base/core/folder.test-support.ts';
import { type BootTime, expiryField, untilAfter } from './boot-time.ts';
import { Entries, FOREVER } from './entries.ts';
import { stopClock } from './host.test-support.ts';
import { decodeList, encodeList, ListFiles } from './list-files.ts';
import { tryPrefix } from './prefix.ts';

const SAVED: BootTime = { boot: 'a', seconds: 1000, bootedAt: 50_000 };
/** The first entry has 600 s left when it is saved. */
const entries = Entries.of([tryPrefix('192.0.2.7')!], 1600).union(Entries.of([tryPrefix('2001:db8::/32')!]));
const FILE = Buffer.concat(await encodeList({ entries, scope: {} }, SAVED));

function secondsLeft(now: BootTime): number[] {
  return Array.from(decodeList(FILE, now).entries.at(now.seconds), ([, until]) =>
    until === FOREVER ? Infinity : until - now.seconds,
  );
}

test('setting the clock does not change how long an entry lasts', () => {
  for (const bootedAt of [0, 50_000, 9e9])
    assert.deepEqual(secondsLeft({ boot: 'a', seconds: 1100, bootedAt }), [500, Infinity]);
});

test('the time for which the host was off counts', () => {
  assert.deepEqual(secondsLeft({ boot: 'b', seconds: 20, bootedAt: 51_200 }), [380, Infinity]);
  assert.deepEqual(secondsLeft({ boot: 'b', seconds: 20, bootedAt: 90_000 }), [Infinity]);
});

test('an entry gains no time if the host boots with a clock in the past', () => {
  assert.deepEqual(secondsLeft({ boot: 'b', seconds: 20, bootedAt: 0 }), [600, Infinity]);
});

test('a file that is cut off, changed or of another version is refused', () => {
  const changed = Buffer.concat([FILE.subarray(0, -1), Buffer.of(0)]);
  for (const file of [Buffer.alloc(0), FILE.subarray(0, 20), FILE.subarray(0, -24), changed])
    assert.throws(() => decodeList(file, SAVED), /damaged/);
  assert.throws(() => decodeList(Buffer.from('{"version":3,"x":1}\n'), SAVED), /format 3/);
});

test('a list keeps its scope and its time of return', async () => {
  for (const rest of [
    { scope: { set: true } },
    { scope: { inbound: true, ports: '22' } },
    { scope: {}, returnsAt: 1030 },
  ] as const) {
    const file = Buffer.concat(await encodeList({ entries, ...rest }, SAVED));
    assert.deepEqual(decodeList(file, SAVED), { entries, ...rest });
  }
});

test('the checksum covers the scope', async () => {
  const file = Buffer.concat(await encodeList({ entries, scope: { ports: '22' } }, SAVED));
  assert.throws(
    () => decodeList(Buffer.from(file.toString('latin1').replace('"22"', '"23"'), 'latin1'), SAVED),
    /damaged/,
  );
});

test('the time for which the host was off counts towards a rollback', async () => {
  const file = Buffer.concat(await encodeList({ entries, scope: {}, returnsAt: 1600 }, SAVED));
  assert.equal(decodeList(file, { boot: 'b', seconds: 20, bootedAt: 51_200 }).returnsAt, 400);
});

test('an entry shows when it ends, unless it lasts for ever or beyond the clock', (context) => {
  stopClock(context);
  assert.deepEqual(
    [60, undefined, 2 ** 32].map((seconds) => expiryField(untilAfter(seconds))),
    [{ expiresAt: '2030-01-01T00:01:00.000Z' }, {}, {}],
  );
});

test('a file counts as changed by another program only if its list was read or written, and still exists', async () => {
  const folder = temporaryFolder();
  const changed = (files: ListFiles): string[] => files.changed().map(({ name }) => name);
  const [first, second] = [new ListFiles(folder, '.list'), new ListFiles(folder, '.list')];
  for (const name of ['a', 'deleted']) await first.save(name, { entries, scope: {} });
  await first.save('deleted', undefined);
  writeFileSync(join(folder, 'damaged.list'), '');
  await second.load();
  assert.deepEqual([changed(first), changed(second)], [[], []]);
  for (const name of ['a', 'deleted', 'damaged']) writeFileSync(join(folder, `${name}.list`), 'other');
  assert.deepEqual([changed(first), changed(second)], [['a'], ['a']]);
});
