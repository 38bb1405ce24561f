import assert from 'node:assert/strict';
import test from 'node:test';
import type { CountedLabels, Labels } from '../../network/endpoint/index.ts';
import { FakeDockerFolder, idOf } from '../files/docker.test-support.ts';
import { DockerImageFiles } from '../files/image-files.ts';
import { ownLabels } from './own-labels.test-support.ts';
import { hookLabels, serviceOfHook } from './own-labels.ts';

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

function labelsOf(candidate: Candidate): Promise<CountedLabels> {
  const { labels = OF_HOOK, image = 'built', volumesFrom = [idOf('app')], aliases = ['app'] } = candidate;
  const folder = new FakeDockerFolder();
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

test("a hook without a mark has its service's labels, except those that make a backend", async () => {
  assert.deepEqual(await labelsOf({}), { labels: OF_APP, hookOf: 'app' });
});

test("the rules of a hook's own image restrict it too", async () => {
  const hook = { image: 'strict', labels: { ...OF_HOOK, ...IMAGES['strict'] } };
  assert.deepEqual(await labelsOf(hook), {
    labels: OF_APP,
    imageRules: { ingress: 'none' },
    hookOf: 'app',
  });
});

test("an image with a service's labels does not get its identity by sharing its volumes", async () => {
  assert.deepEqual(await labelsOf({ aliases: [] }), { labels: {} });
});

test('a service with the volumes of another one is no hook, also if that one is gone', async () => {
  for (const source of ['data', 'gone'])
    assert.deepEqual(await labelsOf({ labels: OF_APP, volumesFrom: [idOf(source)] }), {
      labels: OF_APP,
    });
});

test("a hook is refused if its service's container is not found", async () => {
  const marked = { ...OF_HOOK, 'com.docker.compose.hook': 'pre_start' };
  for (const hook of [{ volumesFrom: [idOf('gone')] }, { labels: marked, volumesFrom: [] }])
    await assert.rejects(labelsOf(hook), { code: 'LABELS_UNKNOWN' });
});

test('a hook has its own labels and image rules, except where its service has others', () => {
  const hook = { labels: { role: 'hook', own: 'x' }, imageRules: { egress: 'a', ingress: 'b' } };
  const service = { labels: { role: 'api' }, imageRules: { egress: 'c' } };
  assert.deepEqual(hookLabels(hook, service, 'app'), {
    labels: { role: 'api', own: 'x' },
    imageRules: { egress: 'c', ingress: 'b' },
    hookOf: 'app',
  });
});

test("a hook has labels of its own only if its image is not the service's", async () => {
  const labels = { ...OF_HOOK, maker: 'x' };
  assert.deepEqual((await labelsOf({ labels })).labels, OF_APP);
  assert.deepEqual((await labelsOf({ labels, image: 'other' })).labels, { ...OF_APP, maker: 'x' });
});

test('a hook belongs to a container of the same project and service, which needs the mark or an alias', () => {
  const [PROJECT, SERVICE, HOOK] = ['project', 'service', 'hook'].map((key) => `com.docker.compose.${key}`);
  const container = (name: string, labels: Labels) => ({ id: name, name, labels, image: 'built' });
  const app = container('app', OF_APP);
  const foreign = container('foreign', { ...OF_APP, [PROJECT!]: 'other' });
  const serviceOf = (labels: Labels, own: string[], sources: (typeof app | undefined)[], alias = 'app') =>
    serviceOfHook(container('new', labels), own, {
      namesOf: () => new Map(Object.entries({ front: ['new'], back: [alias] })),
      volumeSourcesOf: () => sources,
    })?.name;
  assert.equal(serviceOf(OF_HOOK, [], [undefined, foreign, app]), 'app');
  assert.equal(serviceOf(OF_HOOK, [HOOK!], [app], 'none'), 'app');
  assert.equal(serviceOf(OF_HOOK, [], [app], 'none'), undefined);
  assert.equal(serviceOf(OF_HOOK, [], [foreign]), undefined);
  for (const key of [PROJECT!, SERVICE!]) assert.equal(serviceOf({ [key]: 'app' }, [HOOK!], []), undefined);
});
