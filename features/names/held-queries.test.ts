import assert from 'node:assert/strict';
import { test } from 'node:test';
import { inNetworkNamespace } from '../../base/kernel/index.ts';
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
