import assert from 'node:assert/strict';
import { join } from 'node:path';
import { test } from 'node:test';
import { temporaryFolder } from '../../base/core/folder.test-support.ts';
import { silentLog } from '../../base/core/index.ts';
import { openEmbeddedStore } from '../../base/kvstore/index.ts';
import { Confirmations } from './confirmations.ts';

const folder = temporaryFolder();

async function setUp() {
  const store = await openEmbeddedStore({ file: join(folder, 'store.json'), log: silentLog });
  const open = (node: string): Confirmations =>
    new Confirmations({
      store,
      node,
      put: async (...entry) => void (await store.put(...entry)),
      count: () => 2,
    });
  return { store, one: open('one'), two: open('two') };
}

test('waits until other hosts have applied a change, but not for those that disappear', async () => {
  const { store, one, two } = await setUp();
  const hosts = ['two', 'gone'];
  const waiting = one.wait('containers', 7, { hosts: () => hosts, timeoutMs: 60_000 });
  two.report({ containers: 6 });
  await two.publish();
  two.report({ containers: 8, policy: 3 });
  await two.publish();
  assert.equal(await Promise.race([waiting, Promise.resolve('still waiting')]), 'still waiting');
  hosts.pop();
  assert.deepEqual(await waiting, []);
  assert.deepEqual(await one.wait('policy', 4, { hosts: () => hosts, timeoutMs: 20 }), ['two']);
  one.report({ policy: 5 });
  assert.deepEqual(
    [...(await one.read())],
    [
      ['two', { containers: 8, policy: 3 }],
      ['one', { containers: 0, policy: 5 }],
    ],
  );
  await store.close();
});
