import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import test from 'node:test';
import { temporaryFolder } from '../../base/core/folder.test-support.ts';
import { lockFolder } from '../../base/kernel/index.ts';
import { scratchBpffs } from './scratch.ts';

test('only one process can lock a folder, also in a bpffs', () => {
  using bpffs = scratchBpffs();
  const held = lockFolder(bpffs.path);
  assert.ok(held);
  assert.equal(lockFolder(bpffs.path), undefined);
  held[Symbol.dispose]();
  held[Symbol.dispose]();
  using again = lockFolder(bpffs.path);
  assert.ok(again);
});

test('the lock of a killed process is released', async () => {
  const folder = temporaryFolder();
  const kernel = new URL('../../base/kernel/index.js', import.meta.url).href;
  const code = `import { lockFolder } from '${kernel}'; console.log(lockFolder(process.argv[1]) !== undefined); setInterval(() => {}, 1000);`;
  const holder = spawn(process.execPath, ['--input-type=module', '-e', code, folder]);
  try {
    const [output] = (await once(holder.stdout, 'data')) as [Buffer];
    assert.equal(output.toString().trim(), 'true');
    assert.equal(lockFolder(folder), undefined);
    holder.kill('SIGKILL');
    await once(holder, 'close');
    using mine = lockFolder(folder);
    assert.ok(mine);
  } finally {
    holder.kill('SIGKILL');
  }
});

test('throws for a missing folder', () => {
  assert.throws(() => lockFolder('/nowhere/at/all'), { code: 'ENOENT' });
});
