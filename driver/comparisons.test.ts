import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Network } from '../network/endpoint/index.ts';
import { compareRestarts } from './comparisons.ts';
import { FakeDockerFolder, idOf } from './files/docker.test-support.ts';
import { DockerFiles } from './files/index.ts';

test('status names a container that its restart policy could not bring back on a weir network', async (context) => {
  const folder = new FakeDockerFolder();
  const failed = {
    finishedAt: 1,
    error: 'plugin "weir" not found',
    networks: { app: { NetworkID: 'ours' } },
  };
  const cases = {
    web: {},
    job: {},
    running: { isRunning: true },
    stopped: { error: '' },
    new: { finishedAt: 0 },
    broken: { error: 'executable file not found' },
    bridged: { networks: { app: { NetworkID: 'other' } } },
  };
  for (const [name, differences] of Object.entries(cases)) {
    folder.container(name, { ...failed, ...differences });
    folder.write(`containers/${idOf(name)}/hostconfig.json`, {
      RestartPolicy: { Name: name === 'job' ? 'no' : 'always' },
    });
  }
  const files = new DockerFiles({ folder: () => folder, labels: { of: () => assert.fail() } });
  const networks = { find: (id: string) => (id === 'ours' ? ({ id } as Network) : undefined) };
  assert.deepEqual(await compareRestarts({ files, networks }).differences(context.signal), [
    'container web is down, because Docker could not restart it (plugin "weir" not found): run docker start web, or remove it',
  ]);
});
