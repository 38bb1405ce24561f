import assert from 'node:assert/strict';
import { test } from 'node:test';
import { NetworkFacts } from './network-facts.ts';

const FLAGS = ['isClosed', 'isSpanned', 'isMesh', 'isBridge'] as const;

/** All networks have the properties of `network`. */
function setUp() {
  const network = { group: 2, isClosed: false, isSpanned: false, isMesh: false, isBridge: false };
  const facts = new NetworkFacts({
    ...{ mode: 'default', groupOf: () => network.group },
    ...Object.fromEntries(FLAGS.map((flag) => [flag, () => network[flag]])),
  });
  facts.begin();
  return { network, facts };
}

test('a change of any property of a network makes the entries outdated, but a snapshot keeps its answers', () => {
  for (const flag of FLAGS) {
    const { network, facts } = setUp();
    const snapshot = facts.snapshot();
    snapshot.groupOf('app');
    assert.equal(facts.areCurrent(), true);
    network[flag] = true;
    assert.deepEqual([facts.areCurrent(), snapshot[flag]?.('app')], [false, false], flag);
  }
});

test('entries that were computed with two states of a network stay outdated until all are computed anew', () => {
  const { network, facts } = setUp();
  for (network.group of [2, 3]) facts.snapshot().groupOf('app');
  assert.equal(facts.areCurrent(), false);
  facts.begin();
  assert.equal(facts.areCurrent(), true);
});

test('the record is dropped when it would exceed a thousand networks', () => {
  const { facts } = setUp();
  const snapshot = facts.snapshot();
  for (let at = 0; at < 1_000; at++) snapshot.groupOf(`network ${at}`);
  assert.equal(facts.areCurrent(), true);
  snapshot.groupOf('one more');
  assert.equal(facts.areCurrent(), false);
});
