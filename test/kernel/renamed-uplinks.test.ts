/** Tests uplinks that were renamed while no agent ran. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { DatapathObject } from '../../bpf/index.ts';
import { Netlink } from '../../base/kernel/index.ts';
import { needs } from '../support/needs.ts';
import { enterEmptyNamespace } from './empty-namespace.ts';
import { loadedBpffs } from './loaded-bpffs.ts';

await enterEmptyNamespace();

test('uplinks that have swapped their names get their programs', needs('tcx'), async () => {
  using bpffs = loadedBpffs();
  const netlink = Netlink.open();
  const macs = { mac: '02:77:00:00:00:01', peerMac: '02:77:00:00:00:02' };
  const [one, two] = ['nic0', 'nic1'].map((name) => {
    return netlink.createVeth({ name, peer: `${name}-far`, mtu: 1500, ...macs }).index;
  });
  const attach = async (names: Record<string, number | undefined>): Promise<void> => {
    const object = new DatapathObject({ bpffs: bpffs.path, tcx: true });
    for (const [name, ifindex] of Object.entries(names))
      await object.attach('from_uplink', { name, ifindex: ifindex! }, 'ingress');
    assert.deepEqual(object.attached().toSorted(), ['nic0', 'nic1']);
    object.close();
  };
  await attach({ nic0: one, nic1: two });
  await attach({ nic0: two, nic1: one });
  await attach({ nic0: two, nic1: one });
  netlink.close();
});
