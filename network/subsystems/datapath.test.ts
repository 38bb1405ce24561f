import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Listeners } from '../../base/core/index.ts';
import type { Rule } from '../../policy/index.ts';
import type { Datapath } from '../datapath/index.ts';
import { committed, parsed } from '../datapath/policy/enforcement.test-support.ts';
import { fakeHost } from '../endpoint/host.test-support.ts';
import { followChanges, identityLabelsSubsystem, networkOwners } from './datapath.ts';
import { ManualSupervisor, openSubsystem } from './node.test-support.ts';

test('the labels of an identity come from this host, another host, a DNS name or a range', async (t) => {
  const { enforcement, ipcache, answer, namedAt } = committed(t);
  enforcement.addIdentity(300, []);
  const egress = [{ toFQDNs: [{ matchName: 'a.test' }] }, { toCIDR: ['192.0.2.0/24'] }];
  enforcement.apply(parsed({ endpointSelector: {}, egress }));
  answer(300, 'a.test', ['198.51.100.1']);
  const overlay = { labelsOf: (id: number) => (id === 700 ? ['container:app=db'] : undefined) };
  const { labelsOf } = await openSubsystem(identityLabelsSubsystem, {
    identities: new Map([[300, { labels: ['container:app=web'] }]]),
    datapath: { enforcement, ipcache, overlay },
  });
  const [range, named] = [enforcement.ranges[0]!.id, namedAt(300, '198.51.100.1')];
  assert.deepEqual(
    [300, 700, 999, named, range, range + 99].map((id) => labelsOf(id)),
    [...[['container:app=web'], ['container:app=db'], []], ...[['fqdn:a.test'], ['cidr:192.0.2.0/24'], []]],
  );
});

for (const where of ['a single host', 'a host of a cluster'])
  test(`the datapath of ${where} follows its networks and the rules of changed presets`, async (t) => {
    let declared: Rule[] = [];
    const { enforcement } = committed(t, { declaredRules: () => declared });
    enforcement.addIdentity(300, []);
    const [host, supervisor, events] = [fakeHost(), new ManualSupervisor(), [] as unknown[]];
    const presets = { onChanged: new Listeners() };
    const meshSettings = where === 'a single host' ? undefined : { onChange: new Listeners() };
    const policyLabels = { follow: async (rules: readonly Rule[]) => void events.push(rules) };
    const datapath = { enforcement, updateNetworks: (): void => void events.push('networks') } as Datapath;
    const sources: object = { networks: host.networks, supervisor, meshSettings, presets, policyLabels };
    followChanges(datapath, sources as Parameters<typeof followChanges>[1]);
    await host.network('app');
    declared = [{ labels: ['weir:from=test'], endpointSelector: {}, egress: [{}] }];
    presets.onChanged.emit();
    assert.deepEqual([events, enforcement.enforced(300).egress], [['networks', declared], true]);
    assert.equal(supervisor.wakeUps, meshSettings === undefined ? 0 : 1);
  });

test('a host can have networks of Docker and of other runtimes, whose containers have no resolver', () => {
  const list = [
    { addresses: ['10.210.0.2'], owner: {} },
    { addresses: ['10.210.0.3'], owner: { lacksResolver: true } },
  ];
  const datapath = { endpoints: { list: (): object[] => list } } as Datapath;
  const { docker, others, otherAddresses } = networkOwners([{}, { runtime: 'cni' }], datapath);
  assert.deepEqual([docker, others, otherAddresses?.()], [true, true, ['10.210.0.3']]);
  assert.deepEqual(
    [networkOwners([{}], datapath).others, networkOwners([], datapath).docker],
    [false, false],
  );
});
