import assert from 'node:assert/strict';
import { resolve } from 'node:path';
import { test } from 'node:test';
import { withCommands } from '../../base/command/fake-agent.test-support.ts';

import { addCni } from './cli.ts';

const { fakeAgent } = withCommands(addCni);

test('weir cni install sends absolute folders, and says which file ctr uses', async () => {
  const files = [{ path: '/c/weir-shop.conflist', change: 'written' }];
  await using agent = await fakeAgent({
    'PUT /v1/cni': { files, default: { path: '/c/10.conf', network: 'lan' } },
  });
  assert.equal(
    (await agent.weir('cni install shop --bin-dir bin')).out,
    'Wrote /c/weir-shop.conflist\nctr --cni uses the first file, /c/10.conf (network lan); add --default to change that\n',
  );
  assert.deepEqual(agent.requests[0]?.body, { networks: ['shop'], binDir: resolve('bin') });
});
