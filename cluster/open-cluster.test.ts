import assert from 'node:assert/strict';
import { existsSync, mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { temporaryFolder } from '../base/core/folder.test-support.ts';
import { silentLog } from '../base/core/index.ts';
import { sketchOf } from '../base/core/sketch.test-support.ts';
import type { Environment } from '../base/feature/index.ts';
import { openEmbeddedStore } from '../base/kvstore/index.ts';
import { openCluster } from './open-cluster.ts';
import { JOURNAL_FOLDER } from './record-journal.ts';
import type { ClusterConfig } from './settings.ts';

test('a host that has left its cluster deletes its copy of the records, and their journals', async () => {
  const folder = temporaryFolder();
  const local = await openEmbeddedStore({ file: join(folder, 'store.json'), log: silentLog });
  await local.put('cluster/containers/two/10.77.0.2', {});
  mkdirSync(join(folder, JOURNAL_FOLDER));
  const config = { stateDir: folder, runDir: folder, nodeName: 'one' };
  await openCluster(sketchOf<Environment<ClusterConfig>>({ config, log: silentLog }), local);
  assert.deepEqual([await local.list('cluster/'), existsSync(join(folder, JOURNAL_FOLDER))], [[], false]);
  await local.close();
});
