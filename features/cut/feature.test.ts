import assert from 'node:assert/strict';
import { test } from 'node:test';
import { mockConnections } from '../../base/kernel/connections.test-support.ts';
import { memoryStore } from '../../base/kvstore/memory-store.test-support.ts';
import { PolicyRepository } from '../../network/index.ts';
import { openSubsystem } from '../../network/subsystems/node.test-support.ts';
import { cutNames } from '../ps/index.ts';
import { cutFeature } from './feature.ts';
import { storeCuts } from './rules.ts';

interface Member {
  key: string;
  containerId: string;
  containerName: string;
}
type Membership = { join(member: Member): Promise<void> };

const cutsSubsystem = cutFeature.subsystems[0]!;

test('a container that is renamed while it is cut is cut under its new name before it joins with that', async () => {
  const policy = new PolicyRepository({
    records: memoryStore(),
    target: { apply: () => {}, check: () => {} },
  });
  const memberships: ((next: Membership) => Membership)[] = [];
  const steps: string[] = [];
  const renames = cutsSubsystem.needs.find(({ name }) => name === 'cuts of renamed containers')!;
  await openSubsystem(renames, {
    ...{ store: memoryStore(), extensions: { memberships }, policy },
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

test("a cut ends its container's connections in the container, the proxy and the host, and no others", async (context) => {
  const [container, proxy] = ['/dev/null', '/dev/zero'];
  const ofOthers = [
    { namespace: proxy, local: '10.0.0.3 4000', remote: '203.0.113.9 443' },
    { local: '10.0.0.1 4000', remote: '10.0.0.3 80' },
  ];
  const open = mockConnections(context, [
    { namespace: container, local: '10.0.0.2 4000', remote: '203.0.113.9 443' },
    { namespace: container, local: 'fd00::2 4000', remote: '2001:db8::9 443' },
    { namespace: proxy, local: '10.0.0.2 4001', remote: '203.0.113.9 443' },
    { local: '10.0.0.1 4000', remote: '10.0.0.2 80' },
    { local: '10.0.0.1 4000', remote: '10.0.1.2 80' },
    ...ofOthers,
  ]);
  const onStarting = { emit: context.mock.fn() };
  let complete: (cut: object) => Promise<unknown> = () => assert.fail('other hosts cannot ask');
  await openSubsystem(cutsSubsystem, {
    ...{ onStarting, config: {}, extensions: { remoteContainers: {} }, hasDocker: () => false },
    questions: { handle: (_: string, answer: typeof complete) => (complete = answer) },
    endpoints: {
      list: () => [
        { containerName: 'a', ipv4: '10.0.0.2', ipv6: 'fd00::2' },
        { containerName: 'a', ipv4: '10.0.1.2', ipv6: '' },
        { containerName: 'b', ipv4: '10.0.0.3', ipv6: '' },
      ],
      containers: () => [],
      sandboxOf: (address: string) => (address === '10.0.1.2' ? undefined : 'of a'),
    },
    runtime: { namespaceOf: () => container },
    redirect: { path: proxy },
    policy: { wait: async () => {} },
    policyLabels: { follow: async () => {} },
    ps: { listHere: async () => ({}) },
    formerNames: { update: async () => {} },
  });
  await complete({ names: ['a'], revision: 1 });
  assert.deepEqual([[...open], onStarting.emit.mock.callCount()], [ofOthers, 1]);
});
