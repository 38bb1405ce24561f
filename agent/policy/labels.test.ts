import assert from 'node:assert/strict';
import { test } from 'node:test';
import { silentLog } from '../../base/index.ts';
import type { Member } from '../../driver/index.ts';
import { PolicyLabels } from './labels.ts';

const NEXT = { join: async () => {}, leave: async () => {} };

function member(change: Partial<Member>): Member {
  const ids = { key: 'e', networkId: 'n', containerId: 'c', containerName: 'api' };
  return { ...ids, labels: {}, addresses: ['10.210.0.2'], ...change };
}

function policyLabels(): PolicyLabels {
  return new PolicyLabels(
    { policyLabels: 'on', cloudMetadata: 'deny' },
    { find: () => undefined, policyOf: () => ({}) },
    silentLog,
  );
}

test('identities contain the container names in labels, also in those of the image', async () => {
  const labels = policyLabels();
  const membership = labels.before(NEXT);
  await membership.join(member({ labels: { 'weir.egress': 'db:5432' } }));
  await membership.join(member({ imageRules: { egress: 'cache:6379' } }));
  assert.deepEqual(
    ['db', 'cache', 'other'].map((name) => labels.hasName(name)),
    [true, true, false],
  );
});

test('retries a failed change of names, and no other container starts before it succeeds', async () => {
  const labels = policyLabels();
  const membership = labels.before(NEXT);
  const calls: (() => void)[] = [];
  labels.onNames = () =>
    new Promise((resolve, reject) => calls.push(resolve, () => reject(new Error('full'))));
  const join = (): Promise<void> => membership.join(member({ labels: { 'weir.egress': 'db' } }));
  const first = join();
  const started: string[] = [];
  const second = join().then(() => started.push('second'));
  await new Promise(setImmediate);
  assert.deepEqual([calls.length, started], [2, []]);
  calls[1]!();
  await assert.rejects(first, /full/);
  await new Promise(setImmediate);
  assert.equal(calls.length, 4);
  calls[2]!();
  await second;
  assert.equal(labels.hasName('db'), true);
});

test('a container with a misspelt key of a rule does not start', async () => {
  const membership = policyLabels().before(NEXT);
  for (const key of ['weir.egres', 'Weir.Egress'])
    await assert.rejects(membership.join(member({ labels: { [key]: 'none' } })), {
      hint: 'write weir.egress',
    });
  await membership.join(member({ labels: { 'weir.service': 'web:80', 'weir.note': '' } }));
});
