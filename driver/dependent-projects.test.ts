import assert from 'node:assert/strict';
import { test } from 'node:test';
import { projectsInFolder } from './dependent-projects.ts';
import { FakeDockerFolder } from './files/docker.test-support.ts';

test("the Compose projects on weir's networks are found while dockerd is stopped", () => {
  const folder = new FakeDockerFolder();
  assert.deepEqual(projectsInFolder(folder.path, ['ours']), []);
  const add = (name: string, NetworkID: string, label = 'com.docker.compose.config-hash'): void =>
    folder.container(name, {
      networks: { app: { NetworkID } },
      labels: { 'com.docker.compose.project': name, [label]: '1' },
    });
  add('shop', 'ours');
  add('bridged', 'other');
  add('only-built-by-compose', 'ours', 'role');
  assert.deepEqual(projectsInFolder(folder.path, ['ours']), ['shop']);
});
