import assert from 'node:assert/strict';
import { join } from 'node:path';
import { test } from 'node:test';
import { temporaryFolder } from '../../base/core/folder.test-support.ts';
import { type api, silentLog } from '../../base/core/index.ts';
import { STORE_FILE } from '../../base/feature/index.ts';
import { openEmbeddedStore } from '../../base/kvstore/index.ts';
import type { DockerConfig } from '../../driver/settings.ts';
import { AdoptionRecords } from './records.ts';
import { requireNoStacks } from './removal.ts';

test('with the agent and dockerd stopped, an adopted project and an unfinished move each prevent the removal', async () => {
  const stateDir = temporaryFolder();
  const config = {
    stateDir,
    dockerSocket: join(stateDir, 'docker.sock'),
    pluginSocket: join(stateDir, 'weir.sock'),
  } as DockerConfig;
  const checkAfter = async (change: api.AdoptionChange): Promise<void> => {
    const store = await openEmbeddedStore({ file: join(stateDir, STORE_FILE), log: silentLog });
    await new AdoptionRecords(store).change(change);
    await store.close();
    await requireNoStacks(config, false);
  };
  const refusal = {
    code: 'STACKS_ON_WEIR',
    message: /: shop$/,
    hint: /start the agent, then run `weir adopt --undo --all`/,
  };
  await assert.rejects(checkAfter({ begin: { id: '1', title: 'shop', journal: '' } }), refusal);
  const shop = { name: 'shop', folder: '/shop', command: '', networks: ['net'], files: [] };
  await assert.rejects(checkAfter({ end: '1', adopted: [shop] }), { hint: /files of shop, .* --edited`/ });
  const files = [{ path: '/shop/compose.yaml', key: 'net', network: 'net' }];
  await assert.rejects(checkAfter({ adopted: [{ ...shop, files }] }), refusal);
  await checkAfter({ undone: { projects: ['shop'], networks: ['net'] } });
});
