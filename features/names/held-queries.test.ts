import assert from 'node:assert/strict';
import { test } from 'node:test';
import { inNetworkNamespace } from '../../base/kernel/index.ts';
import { ADMITTED } from '../../network/datapath/index.ts';
import { HeldQueries } from './held-queries.ts';

test('a container that ends before its filters are attached is skipped', () => {
  const held = new HeldQueries({
    datapath: { endpoints: { list: () => [] } },
    runtime: { namespaceOf: (path: string) => path },
    resolvers: { attach: (path: string) => inNetworkNamespace(path, () => {}) },
  } as never);
  const ended = `${import.meta.filename}.missing`;
  held.hold(ended);
  assert.deepEqual(held.release(ended), []);
});

test("queries stay held until the gate has admitted the container's port", () => {
  const link = { group: 0 };
  const held = new HeldQueries({
    datapath: {
      endpoints: { list: () => [], withAddress: () => ({ isBridged: true }) },
      netlink: { link: () => link },
    },
    runtime: { namespaceOf: (path: string) => path },
    resolvers: { attach() {} },
  } as never);
  held.hold('new');
  assert.deepEqual([held.isEarly('new', ''), held.isEarly('running', '')], [true, false]);
  link.group = ADMITTED;
  assert.equal(held.isEarly('new', ''), false);
});
