import assert from 'node:assert/strict';
import test from 'node:test';
import { meshIdentity, RESERVED } from '../../base/identity/index.ts';
import type { LabelSelector } from '../rule.ts';
import { matchingPeer, namesCluster, Selector } from './selector.ts';

const IN_US = { matchLabels: { app: 'db', 'weir:cluster': 'us' } };

test('the example of a selector has the labels that it needs, and is in this cluster', () => {
  const matchExpressions: LabelSelector['matchExpressions'] = [
    { key: 'a', operator: 'Exists' },
    { key: 'b', operator: 'DoesNotExist' },
    { key: 'c', operator: 'NotIn', values: ['1'] },
  ];
  assert.deepEqual(matchingPeer({ ...IN_US, matchExpressions }).labels, ['container:app=db', 'container:a=']);
  assert.deepEqual([IN_US, { matchExpressions }].map(namesCluster), [true, false]);
});

test('a container of another cluster meets all conditions on its cluster, and is never a subject', () => {
  const peer = { id: meshIdentity(1, 256), labels: ['container:app=db', 'weir:cluster=us'] };
  const notInUs = {
    ...IN_US,
    matchExpressions: [{ key: 'weir:cluster', operator: 'NotIn' as const, values: ['us'] }],
  };
  assert.equal(new Selector(IN_US).matches(peer), true);
  assert.equal(new Selector(IN_US, { isOfSubjects: true }).matches(peer), false);
  assert.equal(new Selector(notInUs).matches(peer), false);
  assert.equal(new Selector(notInUs, { cluster: 'us' }).matchesLabels(['container:app=db']), false);
  assert.equal(new Selector({}).matchesLabels(peer.labels), false);
  assert.equal(new Selector({}).matches({ ...peer, labels: [] }), false);
});

test('an empty selector matches neither the host nor a container whose labels are unknown', () => {
  assert.deepEqual(
    [256, RESERVED.host, RESERVED.init].map((id) => new Selector({}).matches({ id, labels: [] })),
    [true, false, false],
  );
});

test('a key without a source matches no label that weir sets', () => {
  const matches = (key: string, label: string): boolean =>
    new Selector({ matchExpressions: [{ key, operator: 'Exists' }] }).matchesLabels([label]);
  assert.deepEqual(
    [matches('name', 'container:name=a'), matches('name', 'weir:name=a'), matches('init', 'reserved:init')],
    [true, false, false],
  );
});
