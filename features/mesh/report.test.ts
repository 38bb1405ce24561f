import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { PeerState } from './peer-view.ts';
import { meshReport } from './commands.ts';

const US = { name: 'us', cidr: '10.222.0.0/16' };
const WELL: PeerState = {
  ...US,
  state: 'connected',
  hosts: [{ name: 'us1', address: '192.0.2.1', isReachable: true }],
  containers: 2,
  faults: [],
};

function reportWith(answer: () => PeerState[] | undefined): ReturnType<typeof meshReport> {
  const questions = { others: ['two'], askIfKnown: async () => answer() };
  return meshReport({ node: 'one', peers: [US], states: () => [WELL], questions, statesQuestion: 'states' });
}

test('a fault of another host makes the cluster partial, and names that host', async () => {
  const fault = { host: 'us1', port: { number: 8475, protocol: 'UDP' }, message: 'blocked' } as const;
  const { healthy, clusters } = await reportWith(() => [{ ...WELL, state: 'unreachable', faults: [fault] }]);
  assert.deepEqual([healthy, clusters[0]?.state, clusters[0]?.hosts], [false, 'partial', 1]);
  assert.deepEqual(clusters[0]?.faults, [
    { from: 'two', host: 'us1', port: 8475, protocol: 'UDP', message: 'blocked' },
  ]);
});

test('a host with an older weir is a fault', async () => {
  const { healthy, clusters } = await reportWith(() => undefined);
  assert.equal(healthy, false);
  assert.match(clusters[0]?.faults[0]?.message ?? '', /upgrade/);
});

test('a host that does not answer is listed as unchecked', async () => {
  const { clusters, unchecked } = await reportWith(() => assert.fail('no answer'));
  assert.deepEqual([clusters[0]?.state, unchecked], ['connected', ['two']]);
});
