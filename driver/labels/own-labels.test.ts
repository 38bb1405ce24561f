import assert from 'node:assert/strict';
import test from 'node:test';
import { FakeRecords } from '../../network/endpoint/host.test-support.ts';
import type { ImageLabelsMode, Labels } from '../../network/endpoint/index.ts';
import { ownLabels } from './own-labels.test-support.ts';
import type { ImageRequest, LabelledContainer } from './own-labels.ts';

const BUILT = { 'com.docker.compose.project': 'shop', 'com.docker.compose.service': 'api' };
const COMPOSED = { ...BUILT, 'com.docker.compose.container-number': '1' };
const WEIR = { 'weir.service': 'web:80', 'weir.publish': '8080:80' };

const containerOf = (labels: Labels, name = 'web'): LabelledContainer => ({
  id: 'c',
  name,
  labels,
  image: 'sha256:1',
});
const imageOf =
  (labels: Labels | undefined): ImageRequest =>
  () =>
    Promise.resolve(labels);
const gone = imageOf(undefined);
const silent: ImageRequest = () => Promise.reject(new Error('no answer'));

async function counted(
  all: Labels,
  ofImage: Labels | undefined,
  mode: ImageLabelsMode = 'count',
): Promise<Labels> {
  return (await ownLabels({ mode }).of(containerOf(all), imageOf(ofImage))).labels;
}

test('removes labels of the image, but keeps labels that the container overrides', async () => {
  const all = { role: 'admin', maker: 'me', team: 'x' };
  assert.deepEqual(await counted(all, { role: 'admin', maker: 'x' }, 'ignore'), { maker: 'me', team: 'x' });
});

test('does not request the image if no label depends on it', async () => {
  assert.deepEqual(await ownLabels({ mode: 'ignore' }).of(containerOf({}), silent), { labels: {} });
  assert.deepEqual(await ownLabels().of(containerOf({ role: 'admin' }), silent), {
    labels: { role: 'admin' },
  });
});

test('rejects if all labels of an image that does not exist are to be ignored', async () => {
  await assert.rejects(counted({ role: 'admin' }, undefined, 'ignore'), { code: 'IMAGE_UNKNOWN' });
});

test('labels that configure weir never come from the image', async () => {
  const all = { ...WEIR, role: 'admin' };
  assert.deepEqual(await counted(all, { ...all, 'weir.publish': '22:80' }), {
    'weir.publish': '8080:80',
    role: 'admin',
  });
  assert.deepEqual(await counted(all, undefined), { role: 'admin' });
});

test('ignores labels of an image that name a service of Compose or Swarm', async () => {
  const image = { ...BUILT, 'com.docker.swarm.service.name': 'api', role: 'api' };
  assert.deepEqual(await counted(image, image), { role: 'api' });
  const byHand = { role: 'api', 'com.docker.compose.project': 'other' };
  assert.deepEqual(await counted({ ...image, ...byHand }, image), byHand);
  assert.deepEqual(await counted(COMPOSED, image), COMPOSED, 'Compose has started it');
});

test('the decision outlasts the image and the agent, until the container is removed', async () => {
  const records = new FakeRecords();
  const container = containerOf({ ...WEIR, ...BUILT, maker: 'x' });
  await ownLabels({ records }).decide(container, imageOf({ ...BUILT, maker: 'x' }));
  for (const [mode, labels] of [
    ['count', { ...WEIR, maker: 'x' }],
    ['ignore', WEIR],
  ] as const) {
    const next = ownLabels({ records, mode });
    await next.load([]);
    assert.deepEqual(await next.of(container, silent), { labels });
  }
  assert.equal(records.writes, 1);
  const last = ownLabels({ records });
  await last.load([]);
  await last.forget(container.id);
  assert.deepEqual([last.ids(), records.kept.size], [[], 0]);
});

test('decides nothing while Docker does not answer', async () => {
  const labels = ownLabels();
  await assert.rejects(labels.of(containerOf(BUILT), silent), /no answer/);
  assert.deepEqual(labels.ids(), []);
});

test('a full disk does not stop the container, and the decision is stored later', async () => {
  const records = new FakeRecords();
  const labels = ownLabels({ records });
  records.failing = true;
  assert.deepEqual(await labels.of(containerOf(WEIR), imageOf({})), { labels: WEIR });
  records.failing = false;
  await labels.decide(containerOf(WEIR), gone);
  assert.deepEqual([...records.kept.values()], [{ own: Object.keys(WEIR) }]);
});

test('without the image, a service counts only if the names of the container confirm it', async () => {
  const task = { 'com.docker.swarm.service.name': 'api', 'com.docker.swarm.task.id': 'k3' };
  const labelsOf = async (all: Labels, name: string, network = 'other'): Promise<Labels> => {
    const files = {
      seriesOf: () => undefined,
      imageLabelsOf: () => Promise.resolve(undefined),
      namesOf: () => new Map([[network, ['api']]]),
      volumeSourcesOf: () => [],
    };
    return (await ownLabels({ files }).of(containerOf(all, name), gone)).labels;
  };
  assert.deepEqual(await labelsOf({ ...COMPOSED, ...task }, 'web'), {});
  for (const name of ['shop-api-1', 'shop_api_1']) assert.deepEqual(await labelsOf(COMPOSED, name), COMPOSED);
  assert.deepEqual(await labelsOf(COMPOSED, 'named', 'shop_default'), COMPOSED);
  assert.deepEqual(await labelsOf(task, 'api.1.k3'), task);
});

test('a container that runs at the upgrade keeps the labels that were verified at its start', async () => {
  const after = async (all: Labels, before: Labels, mode: ImageLabelsMode = 'count'): Promise<Labels> => {
    const labels = ownLabels({ mode });
    await labels.load([{ id: 'c', name: 'web', labels: before, networks: [] }]);
    return (await labels.of(containerOf(all), gone)).labels;
  };
  assert.deepEqual(await after({ ...WEIR, ...BUILT }, WEIR), WEIR);
  assert.deepEqual(await after({ ...WEIR, ...COMPOSED }, { ...WEIR, ...COMPOSED }), { ...WEIR, ...COMPOSED });
  assert.deepEqual(await after(COMPOSED, COMPOSED), {}, 'it may have started without its image');
  assert.deepEqual(await after({ role: 'a', maker: 'x' }, { role: 'a' }, 'ignore'), { role: 'a' });
});

test('overlapping calls make one decision and store it once', async () => {
  const records = new FakeRecords();
  const labels = ownLabels({ records });
  const decisions = await Promise.all(
    [imageOf({}), gone].map((each) => labels.decide(containerOf(WEIR), each)),
  );
  const decision = { own: Object.keys(WEIR) };
  assert.deepEqual([decisions, records.writes], [[decision, decision], 1]);
});

test('nothing is kept of a removed container, and forgetting an unknown one needs no disk', async (t) => {
  const records = new FakeRecords();
  const labels = ownLabels({ records });
  await labels.load([{ id: 'c', name: 'web', labels: WEIR, networks: [] }]);
  t.mock.method(records, 'delete', () => Promise.reject(new Error('disk full')));
  await labels.forget('c');
  assert.deepEqual((await labels.of(containerOf(WEIR), gone)).labels, {});
});

test('without the image, only a container that ran with all labels of its image ignored keeps all that counted', async () => {
  const before = { role: 'a', ...BUILT };
  const decisionIn = async (mode: ImageLabelsMode, counted: Labels): Promise<object> => {
    const labels = ownLabels({ mode });
    await labels.load([{ id: 'c', name: 'web', labels: counted, networks: [] }]);
    return labels.decide(containerOf({ ...counted, maker: 'x' }), gone);
  };
  assert.deepEqual(await decisionIn('ignore', before), { own: Object.keys(before) });
  assert.deepEqual(await decisionIn('count', before), { own: [], isIncomplete: true });
  assert.deepEqual(await decisionIn('count', { role: 'a', ...WEIR }), {
    own: Object.keys(WEIR),
    isIncomplete: true,
  });
});

test("a container of `compose run` is marked, unless a network gives it its service's name", async () => {
  const isMarked = async (oneOff: string, ...names: string[][]): Promise<boolean> => {
    const files = {
      seriesOf: () => undefined,
      imageLabelsOf: () => Promise.resolve({}),
      namesOf: () => new Map(names.map((each, at) => [`net${at}`, each])),
      volumeSourcesOf: () => [],
    };
    const container = containerOf({ ...BUILT, 'com.docker.compose.oneoff': oneOff });
    return (await ownLabels({ files }).of(container, silent)).isOneOff === true;
  };
  assert.equal(await isMarked('True', ['run-1']), true);
  assert.equal(await isMarked('True', ['run-1'], ['api']), false);
  assert.equal(await isMarked('False', ['run-1']), false);
});

test("a service and a sandbox are in no series, and an image's label does not take a container out of its own", async () => {
  const files = {
    seriesOf: () => 'run--alpine',
    imageLabelsOf: () => Promise.resolve(undefined),
    namesOf: () => new Map(),
    volumeSourcesOf: () => [],
  };
  const seriesWith = async (labels: Labels, ofImage: Labels = {}) =>
    (await ownLabels({ files }).of(containerOf(labels), imageOf(ofImage))).series;
  const sandbox = { 'weir.only-labels': 'true' };
  assert.deepEqual(
    [await seriesWith({}), await seriesWith(COMPOSED), await seriesWith(sandbox)],
    ['run--alpine', undefined, undefined],
  );
  assert.equal(await seriesWith(COMPOSED, COMPOSED), 'run--alpine');
});
