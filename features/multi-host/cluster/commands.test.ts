import assert from 'node:assert/strict';
import test from 'node:test';
import { KeyedLock, silentLog, UserError } from '../../../base/core/index.ts';
import { sketchOf } from '../../../base/core/sketch.test-support.ts';
import { ClusterCommands } from './commands.ts';

for (const force of [false, true])
  test(`a copy of a host does not remove the original from the cluster${force ? ', also with force' : ''}`, async () => {
    const done: string[] = [];
    const records = { withdraw: async () => void done.push('withdraw'), resume: () => {} };
    const parts = sketchOf<ConstructorParameters<typeof ClusterCommands>[0]>({
      config: { nodeAddress: '192.0.2.2' },
      log: silentLog,
      datapath: { uplinks: { current: [] } },
      managed: {
        commands: new KeyedLock(),
        membership: { cluster: 'weir' },
        leave: async () => void done.push('leave'),
      },
      containers: { ...records, own: { addresses: () => [] } },
      hosts: records,
      membershipHooks: { guards: [] },
      services: { list: () => [] },
      cluster: {
        store: {},
        nodes: {
          requireUnique: () => Promise.reject(new UserError('NODE_IS_COPY', 'another host has this id')),
          resume: () => {},
        },
        claims: { resume: () => {} },
      },
    });
    await assert.rejects(new ClusterCommands(parts).leave({ force }), { code: 'NODE_IS_COPY' });
    assert.deepEqual(done, []);
  });
