import assert from 'node:assert/strict';
import test from 'node:test';
import { ImageLabels, type ImageLabelsMode } from './image-labels.ts';

const signal = new AbortController().signal;
const IMAGE = 'sha256:0123456789abcdef';

function labelsOf(images: Record<string, Record<string, string>>, mode: ImageLabelsMode = 'ignore') {
  const requests: string[] = [];
  const labels = new ImageLabels(async (image) => {
    requests.push(image);
    return images[image];
  }, mode);
  return { labels, requests };
}

test('removes labels of the image, but keeps labels that the container overrides', async () => {
  const { labels, requests } = labelsOf({ [IMAGE]: { role: 'admin', maker: 'x' } });
  const all = { role: 'admin', maker: 'me', team: 'x' };
  assert.deepEqual(await labels.without(all, IMAGE, signal), { maker: 'me', team: 'x' });
  assert.deepEqual(await labels.without({ role: 'user' }, IMAGE, signal), { role: 'user' });
  assert.deepEqual(requests, [IMAGE]);
});

test('does not request the image of a container without labels', async () => {
  const { labels, requests } = labelsOf({});
  assert.deepEqual(await labels.without({}, IMAGE, signal), {});
  assert.deepEqual(requests, []);
});

test('rejects if the image does not exist', async () => {
  const { labels } = labelsOf({});
  await assert.rejects(labels.without({ role: 'admin' }, IMAGE, signal), { code: 'IMAGE_UNKNOWN' });
});

test('labels that configure weir never come from the image', async () => {
  const all = { 'weir.service': 'web:80', 'weir.publish': '8080:80', role: 'admin' };
  const { labels } = labelsOf({ [IMAGE]: { ...all, 'weir.publish': '22:80' } }, 'count');
  assert.deepEqual(await labels.without(all, IMAGE, signal), { 'weir.publish': '8080:80', role: 'admin' });
  assert.deepEqual(await labels.without(all, 'removed', signal), { role: 'admin' });
});

test('requests the image of a container with image labels only for labels that configure weir', async () => {
  const { labels, requests } = labelsOf({}, 'count');
  assert.deepEqual(await labels.without({ role: 'admin' }, IMAGE, signal), { role: 'admin' });
  assert.deepEqual(requests, []);
});

test('ignores labels of an image that name a service of Compose or Swarm', async () => {
  const built = { 'com.docker.compose.project': 'shop', 'com.docker.compose.service': 'api' };
  const swarm = { 'com.docker.swarm.service.name': 'api' };
  const { labels } = labelsOf({ [IMAGE]: { ...built, ...swarm, role: 'api' } }, 'count');
  const run = { ...built, ...swarm, role: 'api' };
  assert.deepEqual(await labels.without(run, IMAGE, signal), { role: 'api' });
  const byHand = { role: 'api', 'com.docker.compose.project': 'other' };
  assert.deepEqual(await labels.without({ ...run, ...byHand }, IMAGE, signal), byHand);
  const composed = { ...built, role: 'api', 'com.docker.compose.container-number': '1' };
  assert.deepEqual(await labels.without(composed, IMAGE, signal), composed, 'Compose has started it');
  assert.deepEqual(await labels.without(composed, 'removed', signal), composed);
});
