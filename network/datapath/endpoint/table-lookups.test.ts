import assert from 'node:assert/strict';
import test from 'node:test';
import { silentLog } from '../../../base/core/index.ts';
import { sketchOf } from '../../../base/core/sketch.test-support.ts';
import { fakeMaps } from '../fake-maps.test-support.ts';
import { EndpointTable, type EndpointTableOptions } from './table.ts';
import type { EndpointSpec, Owner } from './endpoint.ts';

function spec(key: string): EndpointSpec {
  return { key, network: {}, ipv4: `10.210.0.${key.charCodeAt(0) - 90}`, mac: '02:42:0a:d2:00:07' };
}

function owner(containerId: string, identity: number): Owner {
  return { containerId, containerName: '', identity, labels: [], network: 2, groups: [2], noWorld: false };
}

test('finds endpoints by key, address, device and identity, and reports those that get an owner or are removed', async () => {
  let ifindex = 100;
  const devices = sketchOf<EndpointTableOptions['devices']>({
    ...{ create: () => ++ifindex, isTaken: () => false, attach: async () => {} },
    ...{ open: () => {}, shut: () => {}, delete: async () => {} },
  });
  const table = new EndpointTable({
    devices,
    ports: { ...devices, exists: () => false },
    maps: fakeMaps().maps,
    mtu: () => 1450,
    log: silentLog,
  });
  const reported: string[] = [];
  table.onChange.add(({ key }) => reported.push(`${key} ${table.get(key)?.owner?.identity}`));
  for (const key of ['b', 'a', 'c']) await table.create(spec(key));
  table.activate('a', owner('x', 300));
  table.activate('c', owner('y', 301));
  table.remove('c');
  assert.deepEqual(reported, ['a 300', 'c 301', 'c undefined']);
  const [a, b] = [table.get('a'), table.get('b')];
  assert.deepEqual(table.select(['a', 'b', 'c']), [b, a]);
  table.activate('b', { ...owner('z', 302), former: { identity: 300, labels: [] } });
  assert.deepEqual([table.withIdentity([300, 301]), table.withAddress('10.210.0.7')], [[a], a]);
  assert.deepEqual([table.withDevice('weir2'), table.withDevice('weir3')], [a, undefined]);
});
