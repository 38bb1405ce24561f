/** The embedded store on a disk that fails. */
import assert from 'node:assert/strict';
import { appendFileSync, mkdirSync, renameSync, rmdirSync, rmSync, statSync } from 'node:fs';
import { type FileHandle, open as openFile } from 'node:fs/promises';
import { dirname } from 'node:path';
import { test, type TestContext } from 'node:test';
import { isOpen, keysOf, newFile, open } from './files.test-support.ts';

interface Disk {
  /** Calls that reject. A write does so after its bytes have reached the file, as if its sync had failed. */
  failing: string[];
  bytesPerWrite: number;
  calls: string[];
}

const WRITE_ERROR = { code: 'STORE_WRITE', retryable: true };

/** Puts a disk that can fail below all open files, until the test ends. */
async function faultyDisk(t: TestContext): Promise<Disk> {
  const disk: Disk = { failing: [], bytesPerWrite: Infinity, calls: [] };
  const any = await openFile(process.execPath);
  const handles = Object.getPrototypeOf(any) as Record<string, (...args: unknown[]) => Promise<unknown>>;
  await any.close();
  for (const name of ['write', 'truncate', 'datasync', 'sync']) {
    const real = handles[name]!;
    t.mock.method(handles, name, async function (this: FileHandle, ...args: unknown[]) {
      disk.calls.push(name);
      if (name === 'write') args[2] = Math.min(Number(args[2]), disk.bytesPerWrite);
      const isFailing = disk.failing.includes(name);
      const result = isFailing && name !== 'write' ? undefined : await real.apply(this, args);
      if (isFailing) throw new Error('EIO');
      return result;
    });
  }
  return disk;
}

test('a failed write rejects all requests of its group, and is visible neither now nor after a restart', async (t) => {
  const [disk, file] = [await faultyDisk(t), newFile()];
  const store = await open(file);
  const events: unknown[] = [];
  const revision = await store.put('a', 1);
  store.watch('', (event) => events.push(event), revision);
  disk.failing = ['write'];
  await Promise.all([store.put('b', 2), store.delete('a')].map((each) => assert.rejects(each, WRITE_ERROR)));
  assert.deepEqual([await store.list(''), events], [[{ key: 'a', value: 1, revision }], []]);
  await store.close();
  assert.deepEqual(await keysOf(file), ['a']);
});

test('requests that change nothing succeed on a failing disk, and take no revision', async (t) => {
  const store = await open(newFile());
  const revision = await store.put('a', 1);
  const disk = await faultyDisk(t);
  disk.failing = ['write'];
  assert.deepEqual(
    await Promise.all([store.create('a', 2), store.delete('b'), store.apply([{ delete: 'b' }])]),
    [false, false, revision],
  );
  await (await store.lease(10)).revoke();
  await store.probe();
  disk.failing = [];
  assert.equal(await store.put('a', 2), revision + 1);
  await store.close();
});

test('a failed write that cannot be removed at once is removed before the next one', async (t) => {
  const [disk, file] = [await faultyDisk(t), newFile()];
  const store = await open(file);
  disk.failing = ['write', 'truncate'];
  await assert.rejects(store.put('rejected', 'x'.repeat(200)), WRITE_ERROR);
  disk.failing = ['truncate'];
  await assert.rejects(store.put('refused', 1), WRITE_ERROR);
  disk.failing = [];
  await store.put('a', 1);
  disk.failing = ['truncate'];
  await store.put('b', 1);
  await store.close();
  const warnings: string[] = [];
  assert.deepEqual([await keysOf(file, warnings), warnings], [['a', 'b'], []]);
});

test('a write that the disk takes in parts is complete', async (t) => {
  const [disk, file] = [await faultyDisk(t), newFile()];
  const store = await open(file);
  disk.bytesPerWrite = 7;
  await store.put('a', 'x'.repeat(20));
  await store.put('b', 1);
  await store.close();
  assert.deepEqual(await keysOf(file), ['a', 'b']);
});

test('after a failed write, a probe rejects until the disk works, and leaves no key', async (t) => {
  const disk = await faultyDisk(t);
  const store = await open(newFile());
  disk.failing = ['write'];
  await assert.rejects(store.put('a', 1), WRITE_ERROR);
  await assert.rejects(store.probe(), WRITE_ERROR);
  disk.failing = [];
  await store.probe();
  assert.deepEqual(await store.list(''), []);
  disk.failing = ['write'];
  await store.probe();
  await store.close();
});

test('a new store is refused if its folder cannot be synced, and leaves no file open', async (t) => {
  const [disk, file] = [await faultyDisk(t), newFile()];
  disk.failing = ['sync'];
  await assert.rejects(open(file), { message: 'EIO' }, 'the journal');
  assert.equal(isOpen(`${file}.journal`), false);
  await assert.rejects(open(file), WRITE_ERROR, 'the snapshot');
});

test('opening a store writes nothing, except that it durably removes an incomplete line', async (t) => {
  const file = newFile();
  const store = await open(file);
  await store.put('a', 1);
  await store.close();
  const [disk, warnings] = [await faultyDisk(t), [] as string[]];
  await keysOf(file, warnings);
  assert.deepEqual([disk.calls.slice(), warnings.length], [[], 0]);
  appendFileSync(`${file}.journal`, '0000');
  await keysOf(file, warnings);
  await keysOf(file, warnings);
  assert.deepEqual([disk.calls, warnings.length], [['truncate', 'datasync'], 1]);
});

test('a failed compaction loses nothing, and is repeated only when the journal has grown by half', async () => {
  const [file, warnings] = [newFile(), [] as string[]];
  const store = await open(file, warnings);
  renameSync(file, `${file}.away`);
  mkdirSync(file);
  await store.put('a', 'x'.repeat(4_200_000));
  for (const key of ['b', 'c']) await store.put(key, 1);
  assert.deepEqual(warnings, ['cannot compact the journal']);
  rmdirSync(file);
  renameSync(`${file}.away`, file);
  await store.put('leased', 1, { lease: await store.lease(10) });
  await store.put('a', 'x'.repeat(2_200_000));
  await store.close();
  assert.equal(statSync(`${file}.journal`).size, 0);
  assert.deepEqual(await keysOf(file), ['a', 'b', 'c']);
});

test('the writes of one turn of the event loop take one write to the disk', async (t) => {
  const [disk, store] = [await faultyDisk(t), await open(newFile())];
  disk.calls.length = 0;
  await Promise.all(['a', 'b', 'c'].map((key) => store.put(key, 1)));
  assert.deepEqual(disk.calls, ['write']);
  await store.close();
});

test('a repair syncs the parent folder only if it has created the folder of the store again', async (t) => {
  const [disk, file] = [await faultyDisk(t), newFile()];
  const store = await open(file);
  const syncsAfterLoss = async (...paths: string[]): Promise<number> => {
    for (const path of paths) rmSync(path, { recursive: true });
    disk.calls.length = 0;
    await store.comparison.repair?.();
    return disk.calls.filter((name) => name === 'sync').length;
  };
  const ofFiles = await syncsAfterLoss(file, `${file}.journal`);
  assert.equal(await syncsAfterLoss(dirname(file)), ofFiles + 1);
  await store.close();
});
