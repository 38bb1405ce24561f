/** What the feature does when the agent starts, and when a container joins a weir network. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { SubsystemDefinition } from '../../base/feature/index.ts';
import { memoryStore } from '../../base/kvstore/memory-store.test-support.ts';
import { FakeMembership, memberOf } from '../../network/endpoint/host.test-support.ts';
import { BRIDGED_PREFIX, type Member, type Membership } from '../../network/endpoint/index.ts';
import { ManualSupervisor, openSubsystem } from '../../network/subsystems/node.test-support.ts';
import { Bridges } from './bridges.ts';
import { DockerState } from './docker-state.ts';
import { bridgesFeature, bridgesSubsystem } from './feature.ts';
import { BRIDGE, HostLinks, portName } from './host.test-support.ts';

function subsystem(name: string): SubsystemDefinition {
  return [...bridgesFeature.subsystems, ...bridgesSubsystem.needs].find((each) => each.name === name)!;
}

test('a start keeps only the records of joined endpoints whose ports still exist', async () => {
  const [store, host] = [memoryStore(), new HostLinks()];
  for (const index of [3, 4]) host.addPort(index);
  for (const [ifindex, state] of [
    [3, 'joined'],
    [4, 'created'],
    [5, 'joined'],
  ] as const)
    await store.put(BRIDGED_PREFIX + ifindex, { state, port: { ifindex, name: portName(ifindex) } });
  const records = await openSubsystem(subsystem("records of Docker's bridges"), { store, datapath: host });
  await records.restore?.();
  assert.deepEqual(
    (await store.list(BRIDGED_PREFIX)).map(({ key }) => key),
    [`${BRIDGED_PREFIX}3`],
  );
});

test('while the rules are on, a container of a bridge with rules in its options cannot newly join a weir network', async (context) => {
  const bridges = [{ ...BRIDGE, options: { 'weir.egress': 'none' } }];
  context.mock.method(DockerState.prototype, 'read', () => ({ bridges }));
  const join = async (change: Partial<Member>, setting = 'on', isRestoring = false): Promise<void> => {
    const [memberships, next] = [[] as ((next: Membership) => Membership)[], new FakeMembership()];
    await openSubsystem(subsystem('containers on both kinds of network'), {
      ...{ config: { bridges: setting }, extensions: { memberships } },
      policyLabels: { isRestoring },
    });
    await memberships[0]!(next).join(memberOf({ networks: ['app', 'shop'], ...change }));
    assert.equal(next.members.size, 1);
  };
  await assert.rejects(join({}), { code: 'BRIDGE_HAS_RULES' });
  await join({ isBridged: true });
  await join({ networks: ['shop'] });
  await join({}, 'off');
  await join({}, 'on', true);
});

test('a failure to apply the rules does not keep the agent from starting, and is retried', async (context) => {
  const resume = context.mock.fn(async () => {});
  resume.mock.mockImplementationOnce(() => Promise.reject(new Error('no nftables')));
  const supervisor = new ManualSupervisor();
  const start = await openSubsystem(subsystem("containers on Docker's bridges"), {
    bridges: { resume },
    supervisor,
  });
  await start.serve?.();
  await supervisor.runAll();
  assert.equal(resume.mock.callCount(), 2);
});

test('other features learn from the bridges whether rules hold for a container there', async (context) => {
  context.mock.method(Bridges.prototype, 'covers', (id: string) => id === 'web');
  const given: ((id: string) => boolean)[] = [];
  await openSubsystem(bridgesSubsystem, { extensions: { isBridged: { set: given.push.bind(given) } } });
  assert.deepEqual([given[0]?.('web'), given[0]?.('db')], [true, false]);
});
