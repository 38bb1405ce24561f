import assert from 'node:assert/strict';
import test from 'node:test';
import { silentLog } from '../../../base/core/index.ts';
import { fakeMaps } from '../fake-maps.test-support.ts';
import { Ipcache } from '../policy/ipcache.ts';
import { Hosts } from './hosts.ts';

test('all addresses of a host have the identity remote-node until it leaves the cluster', () => {
  const { maps } = fakeMaps();
  const ipcache = new Ipcache(maps.ipcache);
  const netlink = {
    ...{ link: () => undefined, addresses: () => [], neighbours: () => [] },
    ...{ routeTo: () => undefined, resolveNeighbour: () => {} },
  };
  const quiet = { uplinks: { current: [] }, routing: 'vxlan', tunnel: 'device', log: silentLog } as const;
  const hosts = new Hosts({ netlink, maps, ipcache, ...quiet });
  const known = (): string[] =>
    [...maps.ipcache.entries()].flatMap(([{ address }, { identity, tunnel }]) =>
      identity === 6 ? [`${address} at ${tunnel}`] : [],
    );
  const facts = { address: '192.0.2.8', routing: 'vxlan', links: [] } as const;
  hosts.set(
    new Map([
      ['one', { ...facts, links: [], addresses: ['192.0.2.8', 'fd00::8'] }],
      ['former', { ...facts, links: [], address: '192.0.2.9' }],
    ]),
  );
  assert.deepEqual(known(), ['192.0.2.8 at 192.0.2.8', 'fd00::8 at 192.0.2.8', '192.0.2.9 at 192.0.2.9']);
  hosts.set(new Map());
  assert.deepEqual(known(), []);
});
