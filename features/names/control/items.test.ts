import assert from 'node:assert/strict';
import { openSync, readdirSync, readlinkSync } from 'node:fs';
import { join } from 'node:path';
import { test, type TestContext } from 'node:test';
import { temporaryFolder } from '../../../base/core/folder.test-support.ts';
import { ResolverItems, type Send } from './items.ts';

function targetOf(fd: number | string): string | undefined {
  try {
    return readlinkSync(`/proc/self/fd/${fd}`);
  } catch {
    return undefined;
  }
}

/** `sent` returns the messages since its last call, and `held` counts the descriptors of `file` that are still open. */
function open(context: TestContext, isRunning = false) {
  const path = join(temporaryFolder(), 'socket');
  const messages: string[] = [];
  const isFile = (fd: number | string): boolean => targetOf(fd)?.endsWith(path) === true;
  const send: Send = (message, descriptors = []) => {
    if (!('kind' in message)) return;
    const hasFile = message.type === 'set' && message.hasDescriptors && descriptors.some(isFile);
    messages.push(`${message.type} ${message.kind} ${message.key}${hasFile ? ' with fd' : ''}`);
  };
  const file = context.mock.fn(() => [openSync(path, 'w')]);
  const held = (): number => readdirSync('/proc/self/fd').filter(isFile).length;
  return { items: new ResolverItems(isRunning), send, sent: () => messages.splice(0), file, held };
}

const fail = (): never => {
  throw new Error('the container has ended');
};

test('only changes are sent', (context) => {
  const { items, send, sent } = open(context);
  items.connect(send, []);
  for (const name of ['db', 'db', 'web']) items.set('names', 'a', new Set([name]));
  items.set('names', 'b', new Set());
  assert.deepEqual(sent(), ['set names a', 'set names a', 'set names b']);
  items.keep('names', new Set(['b']));
  items.delete('names', 'a');
  assert.deepEqual([sent(), items.get('names', 'a')], [['delete names a'], undefined]);
});

test('a new process gets the rules before the sockets, and loses them in the opposite order', (context) => {
  const { items, send, sent, file } = open(context);
  items.hold('listener', 'a', file);
  items.set('selectors', 'b', []);
  items.connect(send, []);
  assert.deepEqual(sent(), ['set selectors b', 'set listener a with fd']);
  items.clear();
  assert.deepEqual(sent(), ['delete listener a', 'delete selectors b']);
});

test('a descriptor is open only until it is sent or deleted, and is opened again for the next process', (context) => {
  const { items, send, sent, file, held } = open(context);
  for (const key of ['a', 'a', 'b']) items.hold('listener', key, file);
  assert.equal(held(), 2);
  items.delete('listener', 'b');
  items.connect(send, []);
  assert.deepEqual([sent(), held(), file.mock.callCount()], [['set listener a with fd'], 0, 2]);
  items.disconnect(false);
  items.connect(send, []);
  assert.deepEqual([sent(), held(), file.mock.callCount()], [['set listener a with fd'], 0, 3]);
});

test('sockets that a running process has are not opened a second time', (context) => {
  const { items, send, sent, file } = open(context, true);
  for (const key of ['kept', 'new']) items.hold('listener', key, file);
  assert.equal(file.mock.callCount(), 0);
  items.connect(send, [
    ['listener', 'kept'],
    ['listener', 'late'],
  ]);
  items.hold('listener', 'late', file);
  items.deleteInherited();
  assert.deepEqual(sent(), ['set listener new with fd']);
  items.disconnect(true);
  items.hold('listener', 'meanwhile', file);
  assert.equal(file.mock.callCount(), 1);
});

test('inherited items stay until the agent has set its own, and only the others are then deleted', (context) => {
  const { items, send, sent } = open(context, true);
  items.set('selectors', 'early', []);
  items.connect(send, [
    ['selectors', 'early'],
    ['selectors', 'late'],
    ['selectors', 'old'],
    ['listener', 'old'],
    ['listener', 'gone'],
  ]);
  items.set('selectors', 'late', []);
  items.keep('selectors', new Set(['early', 'late']));
  items.delete('listener', 'gone');
  assert.deepEqual(sent(), ['set selectors early', 'set selectors late', 'delete listener gone']);
  items.deleteInherited();
  assert.deepEqual(sent(), ['delete listener old', 'delete selectors old']);
});

test('an item whose descriptors cannot be opened keeps no other from the process, and can be held again', (context) => {
  const { items, send, sent, file } = open(context, true);
  items.hold('listener', 'a', fail);
  items.hold('listener', 'b', file);
  assert.equal(items.connect(send, []).length, 1);
  assert.ok(sent().includes('set listener b with fd'));
  assert.throws(() => items.hold('listener', 'a', fail), /has ended/);
  items.hold('listener', 'a', file);
  assert.deepEqual(sent(), ['set listener a with fd']);
});

test('a descriptor that cannot be sent is closed', (context) => {
  const { items, file, held } = open(context);
  items.connect(fail, []);
  assert.throws(() => items.hold('listener', 'a', file), /has ended/);
  assert.deepEqual([held(), items.get('listener', 'a')], [0, undefined]);
});
