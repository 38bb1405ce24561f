/** When the background tasks of the lists work, and that they rest otherwise. */
import assert from 'node:assert/strict';
import { test, type TestContext } from 'node:test';
import { file, type Host, obstruct, startHost } from './host.test-support.ts';
import { NO_LIST } from './stored-lists.ts';

const [A, B] = ['20.0.0.1', '20.0.0.2'];

/** Starts a host with one permanent entry, whose tasks have run. */
async function settledHost(context: TestContext) {
  const { host, lists } = await startHost(context);
  await lists.add('a', [A]);
  await host.pass();
  return { host, lists, enforced: context.mock.method(host.dropper, 'enforce').mock };
}

function nextTidying({ supervisor }: Host): number | undefined {
  return [...supervisor.waiting].find(([{ name }]) => name.startsWith('remove expired'))?.[1];
}

test('permanent entries are written to the kernel once, and leave nothing to tidy', async (context) => {
  const { host, lists, enforced } = await settledHost(context);
  await lists.add('a', [B]);
  for (const seconds of [0, 30, 600]) await host.pass(seconds);
  assert.deepEqual([enforced.callCount(), nextTidying(host)], [1, Infinity]);
});

test('the kernel is not updated for entries that have yet to expire', async (context) => {
  const { host, lists, enforced } = await settledHost(context);
  await lists.add('a', [B], { seconds: 3600 });
  for (const seconds of [0, 60, 60]) await host.pass(seconds);
  assert.equal(enforced.callCount(), 1);
});

test('entries that a rollback brings back still expire', async (context) => {
  const { host, lists } = await startHost(context);
  await lists.add('a', [A], { seconds: 100 });
  await lists.import('a', file(B), { rollbackSeconds: 1000 });
  await host.pass();
  await lists.store.endPending('undo');
  assert.deepEqual(host.inForce, [A]);
  await host.pass(120);
  assert.deepEqual(host.inForce, []);
});

test('a file that its repair cannot write is saved when the disk takes it', async (context) => {
  const { host, lists } = await settledHost(context);
  const free = obstruct(host, 'a.list');
  await lists.store.comparisons()[0]!.repair?.();
  assert.equal(lists.status()?.state, 'warning');
  free();
  await host.pass(10);
  assert.equal(lists.status()?.state, 'ok');
});

test('surroundings that cannot be saved after a change of the host are tried every ten seconds', async (context) => {
  const { host, lists, enforced } = await settledHost(context);
  const free = obstruct(host, 'surroundings.json');
  lists.store.noteChange();
  await host.pass();
  assert.notEqual(lists.store.unsaved, undefined);
  enforced.resetCalls();
  await host.pass(9);
  assert.equal(enforced.callCount(), 0);
  free();
  await host.pass(1);
  assert.equal(lists.store.unsaved, undefined);
});

test('a kernel that refuses the lists is not asked again without a pause', async (context) => {
  const { host, lists, enforced } = await settledHost(context);
  host.dropper.isBroken = true;
  await assert.rejects(lists.add('a', [B]), /no memory/);
  await host.pass();
  enforced.resetCalls();
  await host.pass();
  assert.equal(enforced.callCount(), 0);
});

test('the time of an import stays unless a deletion empties its list', async (context) => {
  const { host, lists } = await startHost(context);
  await lists.import('a', file(A, B));
  await lists.delete('a', [A]);
  assert.equal(host.stored.imports.all.has('a'), true);
  await lists.import('a', file(), { allowEmpty: true });
  await lists.store.update('a', () => NO_LIST);
  assert.equal(host.stored.imports.all.has('a'), true);
});

test('a start does not read the entries of the kernel if all files can be read', async (context) => {
  const { host } = await settledHost(context);
  const read = context.mock.method(host.dropper, 'inForce').mock;
  await host.start();
  assert.equal(read.callCount(), 0);
});

test('the change of a set waits for a change of the firewall, and that of a block list does not', async (context) => {
  const { host, lists } = await startHost(context);
  const held = await host.stored.holdSets();
  await lists.add('a', [A]);
  const steps: string[] = [];
  host.stored.onSetCheck.add(() => void steps.push('checked'));
  const change = lists.add('s', [B], { set: true });
  await new Promise(setImmediate);
  steps.push('released');
  held[Symbol.dispose]();
  await change;
  assert.deepEqual(steps, ['released', 'checked']);
});

test('a change that can block nobody does not look for SSH sessions', async (context) => {
  const { host, lists } = await settledHost(context);
  Object.defineProperty(host, 'sessions', { get: () => assert.fail('the sessions were read') });
  assert.deepEqual(await lists.exempt('add', [B]), [B]);
  assert.equal((await lists.delete('a', [A])).entries, 0);
  lists.checkNetworks([]);
});
