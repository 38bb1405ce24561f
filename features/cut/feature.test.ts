import assert from 'node:assert/strict';
import { test } from 'node:test';
import { silentLog } from '../../base/core/index.ts';
import { memoryStore } from '../../base/kvstore/memory-store.test-support.ts';
import { PolicyRepository } from '../../network/index.ts';
import { cutNames } from '../ps/index.ts';
import { cutFeature } from './feature.ts';
import { storeCuts } from './rules.ts';

interface Member {
  key: string;
  containerId: string;
  containerName: string;
}
type Membership = { join(member: Member): Promise<void> };
type Definition = { name?: string; needs: Definition[]; open(inputs: object): Promise<unknown> };

test('a container that is renamed while it is cut is cut under its new name before it joins with that', async () => {
  const policy = new PolicyRepository({
    records: memoryStore(),
    target: { apply: () => {}, check: () => {} },
  });
  const [memberships, steps] = [[] as ((next: Membership) => Membership)[], [] as string[]];
  const [cuts] = cutFeature.subsystems as unknown as Definition[];
  await cuts!.needs
    .find(({ name }) => name === 'cuts of renamed containers')!
    .open({
      ...{ store: memoryStore(), log: silentLog, extensions: { memberships }, policy },
      datapath: {
        endpoints: { select: ([key]: string[]) => (key ? [{ owner: { containerName: key } }] : []) },
      },
      policyLabels: { follow: async () => void steps.push('follow') },
    });
  const membership = memberships[0]!({
    join: async ({ containerName }) => void steps.push(`${containerName}: ${cutNames(policy.rules).join()}`),
  });
  await storeCuts(policy, ['a'], 'add');
  // The key is the name that the datapath has. It has none after a stop.
  await membership.join({ containerId: '1', key: 'a', containerName: 'a' });
  await membership.join({ containerId: '2', key: 'free', containerName: 'other' });
  await membership.join({ containerId: '1', key: '', containerName: 'b' });
  await membership.join({ containerId: '3', key: 'a', containerName: 'c' });
  assert.deepEqual(steps, ['a: a', 'other: a', 'follow', 'b: a,b', 'follow', 'c: a,b,c']);
});
