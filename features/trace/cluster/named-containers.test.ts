import assert from 'node:assert/strict';
import { test } from 'node:test';
import { sketchOf } from '../../../base/core/sketch.test-support.ts';
import { questionsTo } from '../../../cluster/questions.test-support.ts';
import type { TraceSources } from '../sources.ts';
import { withNamedContainers } from './named-containers.ts';

const remote = {
  name: 'gitea',
  aliases: ['Git.example'],
  network: 'back',
  identity: 300,
  labels: [],
  host: '',
};
const sources = sketchOf<TraceSources>({
  config: { nodeName: 'a' },
  questions: questionsTo(),
  networks: { list: () => [] },
  endpoints: {
    list: () => [],
    names: {
      privateNamesOf: () => undefined,
      addressesOf: (name) => (name === 'git.example' ? [{ network: 'front', address: '10.210.0.2' }] : []),
    },
  },
  containers: { others: new Map([['b/10.210.1.2', remote]]) },
});

async function resolved(name: string, ...networks: string[]): Promise<unknown[]> {
  const { backends = [], destinationName } = await withNamedContainers(sources, {
    source: { labels: networks.map((network) => `weir:network=${network}`) },
    destination: { labels: [`fqdn:${name}`] },
    dports: [],
  });
  return [destinationName, ...backends.map(({ address }) => address)];
}

test("a name stands for the containers that have it on the source's networks, and stays the name of the request", async () => {
  assert.deepEqual(await resolved('git.example', 'front'), ['git.example', '10.210.0.2']);
  assert.deepEqual(await resolved('GIT.example', 'front', 'back'), [
    'git.example',
    '10.210.0.2',
    '10.210.1.2',
  ]);
  assert.deepEqual(await resolved('gitea.back', 'back'), ['gitea.back', '10.210.1.2']);
});

test('a name that no container has there stays a DNS name', async () => {
  assert.deepEqual(await resolved('git.example', 'other'), [undefined]);
  assert.deepEqual(await resolved('www.example', 'front', 'back'), [undefined]);
});
