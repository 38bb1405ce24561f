import assert from 'node:assert/strict';
import { test } from 'node:test';
import { downHost, questionsTo } from '../../cluster/questions.test-support.ts';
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

function reportWith(answer: () => PeerState[]): ReturnType<typeof meshReport> {
  const questions = questionsTo({ two: answer });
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

test('a host that does not answer is listed as unchecked', async () => {
  const { clusters, unchecked } = await reportWith(() => assert.fail('no answer'));
  assert.deepEqual([clusters[0]?.state, unchecked], ['connected', ['two']]);
});

test('each cluster has its own state, in the order of the names, and the mesh is healthy only without any fault', async () => {
  const asia = { name: 'asia', cidr: '10.223.0.0/16' };
  const reportOf = (ofAsia: Partial<PeerState>, ...others: PeerState['state'][]) => {
    const statesWith = (change = {}): PeerState[] => [
      WELL,
      { ...WELL, ...asia, containers: 7, ...ofAsia, ...change },
    ];
    const questions = questionsTo(
      Object.fromEntries(others.map((state) => [state, () => statesWith({ state })])),
    );
    return meshReport({
      node: 'one',
      peers: [US, asia],
      states: statesWith,
      questions,
      statesQuestion: 'states',
    });
  };
  const { healthy, clusters, unchecked } = await reportOf({}, 'connected');
  assert.deepEqual(
    [healthy, unchecked, clusters.map(({ name, state, containers }) => `${name} ${state} ${containers}`)],
    [true, [], ['asia connected 7', 'us connected 2']],
  );
  assert.equal((await reportOf({}, 'connected', 'unreachable')).clusters[0]?.state, 'partial');
  assert.equal((await reportOf({ faults: [{ message: 'overlap' }] })).healthy, false);
  assert.equal((await reportOf({ state: 'unreachable' })).healthy, false);
});

test('without other clusters, no host is asked', async () => {
  const questions = questionsTo({ two: downHost });
  const report = await meshReport({
    node: 'one',
    peers: [],
    states: () => [],
    questions,
    statesQuestion: 'states',
  });
  assert.deepEqual(report, { healthy: true, clusters: [], unchecked: [] });
});

test('clusters are listed by name, and a fault names a host of theirs only if it has one', async () => {
  const states = ['us', 'asia', 'eu'].map((name) => ({ ...WELL, name, faults: [{ message: 'it is full' }] }));
  const questions = questionsTo();
  const { clusters } = await meshReport({
    node: 'one',
    peers: states,
    states: () => states,
    questions,
    statesQuestion: 'states',
  });
  assert.deepEqual(
    clusters.map(({ name }) => name),
    ['asia', 'eu', 'us'],
  );
  assert.deepEqual(clusters[0]?.faults, [{ from: 'one', message: 'it is full' }]);
});
