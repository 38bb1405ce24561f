import assert from 'node:assert/strict';
import { test } from 'node:test';
import { FakeDockerFolder, idOf } from './docker.test-support.ts';
import { DockerImageFiles } from './image-files.ts';

test('searches the processes for containerd only if that stores the image', async (context) => {
  const folder = new FakeDockerFolder();
  const containerdFolder = context.mock.fn((): undefined => undefined);
  const files = new DockerImageFiles({ folder: () => folder, containerdFolder });
  folder.container('classic');
  folder.container('stored', { manifest: 'sha256:2' });
  for (const [searches, name] of ['classic', 'stored'].entries())
    assert.deepEqual(
      [await files.imageLabelsOf(idOf(name)), containerdFolder.mock.callCount()],
      [undefined, searches],
    );
});
