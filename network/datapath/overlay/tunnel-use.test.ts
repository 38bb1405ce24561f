import assert from 'node:assert/strict';
import test from 'node:test';
import { silentLog } from '../../../base/core/index.ts';
import { TunnelUse } from './tunnel-use.ts';
import type { TunnelMode } from './tunnel-use.ts';

const ADDRESS = '192.0.2.2';
const SEGMENT = { ifindex: 2, mac: '02:00:00:00:00:02', ownMac: '02:00:00:00:00:01' };

function open(mode?: TunnelMode) {
  const state = { filter: undefined as string | undefined, changes: 0, asked: [] as string[] };
  let changed = (): void => {};
  const use = new TunnelUse({
    ...{ mode, log: silentLog },
    netlink: { resolveNeighbour: ({ address }) => void state.asked.push(address) },
    findFilter: () => state.filter,
    watchFilters: (onChange) => {
      changed = onChange;
      return { [Symbol.dispose]: () => {} };
    },
    onChange: () => state.changes++,
  });
  use.check();
  const skipsDevice = (): boolean => use.skipsDevice(ADDRESS, SEGMENT);
  return { use, state, skipsDevice, change: () => changed() };
}

test('uses the programs after the address of the host has resolved to its own MAC address', () => {
  const { use, state, skipsDevice } = open();
  assert.equal(skipsDevice(), false);
  assert.deepEqual(state.asked, [ADDRESS]);
  use.note([{ address: ADDRESS, mac: SEGMENT.mac }]);
  assert.equal(skipsDevice(), true);
  use.note([{ address: ADDRESS, mac: '' }]);
  assert.equal(skipsDevice(), true, 'an expired entry is ignored');
  use.note([{ address: ADDRESS, mac: '12:34:56:78:9a:bc' }]);
  assert.equal(skipsDevice(), false, 'another machine answers');
});

test('uses the VXLAN device while a firewall or IPsec handles packets of the host', (context) => {
  context.mock.timers.enable({ apis: ['setTimeout'] });
  const { use, state, skipsDevice, change } = open();
  use.note([{ address: ADDRESS, mac: SEGMENT.mac }]);
  for (const [filter, direct, changes] of [
    ['IPsec policies', false, 1],
    ['IPsec policies', false, 1],
    [undefined, true, 2],
  ] as const) {
    state.filter = filter;
    change();
    change();
    context.mock.timers.tick(50);
    assert.deepEqual([skipsDevice(), state.changes], [direct, changes]);
  }
});

test('the modes direct and device ignore firewall and neighbours', () => {
  assert.equal(open('direct').skipsDevice(), true);
  const { use, skipsDevice } = open('device');
  use.note([{ address: ADDRESS, mac: SEGMENT.mac }]);
  assert.equal(skipsDevice(), false);
});
