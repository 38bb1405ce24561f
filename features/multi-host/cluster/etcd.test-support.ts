import assert from 'node:assert/strict';
import type { TestContext } from 'node:test';
// past the index: the commands open etcd themselves, so the tests replace the methods of its client.
import { EtcdStore } from '../../../base/kvstore/etcd/etcd-store.ts';
import type { Store } from '../../../base/kvstore/index.ts';

/** Makes each client of etcd use `shared`. */
export function mockEtcd({ mock }: TestContext, shared: Store, onClose: () => void): void {
  const methods = { ...shared, probe: () => shared.get('probe'), close: async () => onClose() };
  for (const [name, { value }] of Object.entries(Object.getOwnPropertyDescriptors(EtcdStore.prototype)))
    if (typeof value === 'function' && name !== 'constructor')
      mock.method(EtcdStore.prototype, name as 'get', methods[name as 'get'] ?? (() => assert.fail(name)));
}
