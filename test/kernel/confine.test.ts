/** What the resolver can still do with CAP_SYS_ADMIN, and the descriptors that it gets from the agent. */
import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { closeSync, fstatSync, openSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { temporaryFolder } from '../../base/core/folder.test-support.ts';
import { DescriptorSocket, KernelError } from '../../base/kernel/index.ts';

const KERNEL = new URL('../../base/kernel/index.js', import.meta.url).href;

/** Returns the steps that succeed in a process of root with namespaces of its own. */
function succeeding(isConfined: boolean): string[] {
  const script = `
    import { execFileSync } from 'node:child_process';
    import * as kernel from '${KERNEL}';
    const other = kernel.createNetworkNamespace();
    if (${isConfined}) kernel.confine();
    const steps = {
      enter: () => kernel.inNetworkNamespace('/proc/self/fd/' + other, () => {}),
      create: () => kernel.createNetworkNamespace(),
      start: () => execFileSync('true'),
      probe: () => kernel.BpfMap.create({ name: 'probe', type: 1, keySize: 4, valueSize: 4, maxEntries: 1 }),
    };
    for (const [name, step] of Object.entries(steps)) try { step(); console.log(name); } catch {}`;
  const command = ['--net', '--mount', process.execPath, '--input-type=module', '-e', script];
  const { stdout, stderr } = spawnSync('unshare', command, { encoding: 'utf8' });
  assert.equal(stderr, '');
  return stdout.trim().split('\n');
}

test('a confined process enters network namespaces, but creates none, nor a map, and starts no program', () => {
  assert.deepEqual(succeeding(false), ['enter', 'create', 'start', 'probe']);
  assert.deepEqual(succeeding(true), ['enter']);
});

test('descriptors arrive in the order and in the groups in which they were sent', (context) => {
  const folder = temporaryFolder();
  const listener = DescriptorSocket.listen(join(folder, 'socket'));
  const [sender, receiver] = [DescriptorSocket.connect(join(folder, 'socket')), listener.accept()!];
  const files = ['a', 'b', 'c'].map((name) => openSync(join(folder, name), 'w'));
  context.after(async () => {
    for (const socket of [listener, sender, receiver]) socket.close();
  });
  sender.send(files.slice(0, 1));
  sender.send(files.slice(1));
  const takeInodes = (fds: number[]): number[] => fds.map((fd) => [fstatSync(fd).ino, closeSync(fd)][0]!);
  const [a, b, c] = takeInodes(files);
  assert.deepEqual([receiver.receive(), receiver.receive()].map(takeInodes), [[a], [b, c]]);
  assert.throws(() => receiver.receive(), KernelError);
});
