import assert from 'node:assert/strict';
import { test } from 'node:test';
import { temporaryStore } from '../base/kvstore/embedded/files.test-support.ts';
import { migrateStore } from './migrations.ts';

const PORT = { hostPort: 8080, port: 80 };
const TODAY = {
  'endpoints/new': { key: 'new', ports: [PORT] },
  'networks/new': { ports: 'ignore', gateway4: '10.210.1.1', pools: ['10.210.1.0/24'] },
};

test('records of early releases get the present format once, and the others stay as they are', async () => {
  const store = await temporaryStore();
  const old = { ports: 'refuse', gateway4: '169.254.1.1', pools: ['10.210.0.0/24'] };
  const old6 = { ports: 'publish', gateway6: 'fe80::1', pools: ['fd00:210::/64'] };
  const records = { ...TODAY, 'endpoints/old': { key: 'old' }, 'networks/old': old, 'networks/old6': old6 };
  for (const [key, value] of Object.entries(records)) await store.put(key, value);
  await migrateStore(store);
  const migrated = await store.list('');
  assert.deepEqual(Object.fromEntries(migrated.map(({ key, value }) => [key, value])), {
    ...records,
    'endpoints/old': { key: 'old', ports: [] },
    'networks/old': { ...old, ports: 'publish' },
    'ipam/pools/local/10.210.0.0/24/000000000000': { grows: true, further: [] },
    'ipam/pools/local/fd00:210::/64/000000000000': { grows: true, further: [] },
  });
  const { revision } = store;
  await migrateStore(store);
  assert.equal(store.revision, revision);
});
