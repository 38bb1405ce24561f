import assert from 'node:assert/strict';
import test, { type TestContext } from 'node:test';
import type { CountedLabels, Labels } from '../../network/endpoint/index.ts';
import { FakeDockerFolder, idOf } from '../files/docker.test-support.ts';
import { DockerImageFiles } from '../files/image-files.ts';
import { ownLabels } from './own-labels.test-support.ts';

/** Compose 5.3 to 5.5.0 gives a hook only these, and an image that it builds has them too. */
const OF_HOOK = {
  'com.docker.compose.project': 'shop',
  'com.docker.compose.service': 'app',
  'com.docker.compose.version': '5.3.0',
};
const OF_APP = { ...OF_HOOK, 'com.docker.compose.config-hash': '1', role: 'api', 'weir.egress': 'none' };
const IMAGES: Record<string, Labels> = { built: OF_HOOK, strict: { 'weir.ingress': 'none' } };

interface Candidate {
  labels?: Labels;
  image?: string;
  volumesFrom?: string[];
  aliases?: string[];
}

function labelsOf(context: TestContext, candidate: Candidate): Promise<CountedLabels> {
  const { labels = OF_HOOK, image = 'built', volumesFrom = [idOf('app')], aliases = ['app'] } = candidate;
  const folder = new FakeDockerFolder(context);
  folder.container('app', { image: 'built', labels: { ...OF_APP, 'weir.service': 'api:80' } });
  folder.container('data', { labels: { ...OF_APP, 'com.docker.compose.service': 'data' } });
  folder.container('new', { image, labels, networks: { shop: { Aliases: aliases } } });
  folder.write(`containers/${idOf('new')}/hostconfig.json`, { VolumesFrom: volumesFrom });
  const files = new DockerImageFiles({ folder: () => folder });
  return ownLabels({ files }).of(
    { id: idOf('new'), name: 'new', labels, image },
    async (id) => IMAGES[id] ?? {},
  );
}

test("a hook without a mark has its service's labels, except those that make a backend", async (context) => {
  assert.deepEqual(await labelsOf(context, {}), { labels: OF_APP, hookOf: 'app' });
});

test("the rules of a hook's own image restrict it too", async (context) => {
  const hook = { image: 'strict', labels: { ...OF_HOOK, ...IMAGES['strict'] } };
  assert.deepEqual(await labelsOf(context, hook), {
    labels: OF_APP,
    imageRules: { ingress: 'none' },
    hookOf: 'app',
  });
});

test("an image with a service's labels does not get its identity by sharing its volumes", async (context) => {
  assert.deepEqual(await labelsOf(context, { aliases: [] }), { labels: {} });
});

test('a service with the volumes of another one is no hook, also if that one is gone', async (context) => {
  for (const source of ['data', 'gone'])
    assert.deepEqual(await labelsOf(context, { labels: OF_APP, volumesFrom: [idOf(source)] }), {
      labels: OF_APP,
    });
});

test("a hook is refused if its service's container is not found", async (context) => {
  const marked = { ...OF_HOOK, 'com.docker.compose.hook': 'pre_start' };
  for (const hook of [{ volumesFrom: [idOf('gone')] }, { labels: marked, volumesFrom: [] }])
    await assert.rejects(labelsOf(context, hook), { code: 'LABELS_UNKNOWN' });
});
