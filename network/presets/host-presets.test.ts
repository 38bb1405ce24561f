import assert from 'node:assert/strict';
import { mkdirSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { temporaryFolder } from '../../base/core/folder.test-support.ts';
import { silentLog } from '../../base/core/index.ts';
import { HostPresets } from './host-presets.ts';
import { PresetUpgrades } from './upgrades.ts';

const NO_STORE = { list: () => Promise.resolve([]), apply: () => Promise.resolve(0) };

interface Setup {
  presets: HostPresets;
  folder: string;
  /** Writes a file, and resolves when it is in force. */
  write: (entry: string, content: string | Buffer) => Promise<void>;
  itemsOf: (name: string) => string[] | undefined;
}

function setUp(): Setup {
  const folder = temporaryFolder();
  const builtIn = [{ name: 'npm', path: 'npm.txt', text: 'npm.example:443' }];
  const presets = new HostPresets({
    builtIn,
    folder,
    upgrades: new PresetUpgrades(NO_STORE),
    log: silentLog,
  });
  const write = (entry: string, content: string | Buffer): Promise<void> => {
    writeFileSync(join(folder, entry), content);
    return presets.refresh();
  };
  return { presets, folder, write, itemsOf: (name) => presets.current.find(name)?.items };
}

test('reads files with a byte order mark, CRLF and UTF-16', async () => {
  const { presets, write, itemsOf } = setUp();
  const text = '\uFEFF# Ours\r\n- a.example:443\r\n\r\n  # more\r\nb.example:80 GET /a, c.example:22\r\n';
  const wide = Buffer.from(text, 'utf16le');
  for (const content of [text, wide, Buffer.from(wide).swap16()]) {
    await write('mine.txt', content);
    assert.deepEqual(itemsOf('mine'), ['a.example:443', 'b.example:80 GET /a', 'c.example:22']);
    assert.equal(presets.current.find('mine')?.description, 'Ours');
  }
});

test('reports files that are not usable or have a wrong name, but not backups', async () => {
  const { presets, folder, write } = setUp();
  mkdirSync(join(folder, 'folder.txt'));
  symlinkSync('nowhere', join(folder, 'link.txt'));
  for (const entry of ['a.yaml', 'Big.txt', 'a.txt~', '.a.txt.swp', 'README.md'])
    writeFileSync(join(folder, entry), '');
  await write('large.txt', '#'.repeat(70_000));
  const expected = [
    /@folder .* not a regular file/,
    /@large .* 64 KiB/,
    /@link .*ENOENT/,
    /"Big.txt" .* ignored/,
    /"a.yaml"/,
  ];
  assert.equal(presets.problems.length, expected.length);
  for (const [at, pattern] of expected.entries()) assert.match(presets.problems[at] ?? '', pattern);
});

test('no preset allows anything while the folder cannot be read', async () => {
  const { presets, folder, itemsOf } = setUp();
  rmSync(folder, { recursive: true });
  await presets.refresh();
  assert.deepEqual([itemsOf('npm'), presets.problems], [['npm.example:443'], []]);
  writeFileSync(folder, '');
  await presets.refresh();
  assert.deepEqual(itemsOf('npm'), []);
  assert.match(presets.problems.join(), /^cannot read the folder .*ENOTDIR.*presets allow nothing$/);
});

test('a file that is empty only while it is saved changes nothing', async () => {
  const { presets, folder, write } = setUp();
  await write('mine.txt', 'a.example:443');
  presets.onChanged.add(() => assert.fail('changed'));
  const refreshed = write('mine.txt', '');
  setImmediate(() => writeFileSync(join(folder, 'mine.txt'), 'a.example:443'));
  await refreshed;
  assert.deepEqual(presets.current.find('mine')?.items, ['a.example:443']);
});

test('a change that cannot be enforced does not leave the former rules in force', async () => {
  const { presets, write, itemsOf } = setUp();
  let enforced: string[] | undefined;
  presets.onChanged.add(() => {
    if (itemsOf('mine')?.includes('huge.example:443') === true) throw new Error('the map is full');
    enforced = itemsOf('mine');
  });
  await write('mine.txt', 'a.example:443');
  await write('mine.txt', 'huge.example:443');
  assert.deepEqual([enforced, itemsOf('npm')], [[], ['npm.example:443']]);
  assert.match(presets.problems.join(), /@mine allows nothing: .*cannot be enforced: the map is full/);
  await write('mine.txt', 'b.example:443');
  assert.deepEqual([enforced, presets.problems], [['b.example:443'], []]);
});
