import assert from 'node:assert/strict';
import { test } from 'node:test';
import { sketchOf } from '../../base/core/sketch.test-support.ts';
import { waitForPolicy } from './policy-routes.ts';

test('waits for the policy on unreachable hosts too, and names them', async () => {
  const parts = sketchOf<Parameters<typeof waitForPolicy>[0]>({
    config: { nodeName: 'own' },
    policy: { revision: 3, wait: async () => ({ reached: true }) },
    questions: { others: ['slow', 'away'] },
    cluster: {
      nodes: {
        list: () => [{ name: 'own', isLocal: true }, { name: 'slow' }],
        isAbsent: (name) => name === 'away',
      },
      confirmations: { wait: async (_what, _revision, { hosts }) => [...hosts()] },
    },
  });
  assert.deepEqual(await waitForPolicy(parts, 3, 0, new AbortController().signal), {
    revision: 3,
    reached: false,
    missing: ['slow', 'away'],
    unreachable: ['away'],
  });
});
