import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import {
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { test, type TestContext } from 'node:test';
import { addObjects, COPY_NEW, lfsObjects } from './lfs.ts';

/** Returns a folder with these files, each with its path as its content. */
function folderWith(context: TestContext, ...files: string[]): string {
  const folder = mkdtempSync(join(tmpdir(), 'weir-lfs-'));
  context.after(() => rmSync(folder, { recursive: true }));
  for (const file of files) {
    mkdirSync(dirname(join(folder, file)), { recursive: true });
    writeFileSync(join(folder, file), file);
  }
  return folder;
}

test("a sandbox's file is stored under its real hash, and its links and folders are dropped", (context) => {
  const root = folderWith(context, 'private');
  const objects = join(root, 'objects');
  const content = Buffer.alloc((1 << 20) + 5, 'large');
  addObjects(objects, (folder) => {
    writeFileSync(join(folder, 'f'.repeat(64)), content);
    symlinkSync(join(root, 'private'), join(folder, 'link'));
    mkdirSync(join(folder, 'folder'));
  });
  const hash = createHash('sha256').update(content).digest('hex');
  assert.deepEqual(readdirSync(root).toSorted(), ['objects', 'private']);
  assert.deepEqual(readdirSync(objects), [hash.slice(0, 2)]);
  assert.ok(readFileSync(join(objects, hash.slice(0, 2), hash.slice(2, 4), hash)).equals(content));
});

test('a copy of LFS objects that fails leaves nothing behind', (context) => {
  const root = folderWith(context);
  const copy = (folder: string): void => {
    writeFileSync(join(folder, 'part'), '');
    throw new Error('disk full');
  };
  assert.throws(() => addObjects(join(root, 'objects'), copy), /disk full/);
  assert.deepEqual(readdirSync(root), []);
});

test("only the LFS objects that the user's clone lacks are copied", (context) => {
  const root = folderWith(context, '.git/lfs/objects/a/a/old', '.git/lfs/objects/b/b/fresh', 'known/a/a/old');
  mkdirSync(join(root, 'new'));
  const script = COPY_NEW.replaceAll(/\/(known|new)\b/g, `${root}/$1`);
  for (const cwd of [root, join(root, 'known')]) execFileSync('sh', ['-c', script], { cwd });
  assert.deepEqual(readdirSync(join(root, 'new')), ['fresh']);
});

test('a clone has a folder of LFS objects only if it uses LFS', (context) => {
  const root = folderWith(context);
  execFileSync('git', ['init', '--quiet', root]);
  assert.equal(lfsObjects(root), undefined);
  mkdirSync(join(root, '.git/lfs/objects'), { recursive: true });
  assert.equal(lfsObjects(root), join(root, '.git/lfs/objects'));
});
