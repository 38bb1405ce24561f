import assert from 'node:assert/strict';
import { test } from 'node:test';
import { HostError, UserError } from '../../../base/core/index.ts';
import { sketchOf } from '../../../base/core/sketch.test-support.ts';
import { confirmMembership, joinCluster } from './join.ts';
import type { Sources } from './sources.ts';

const TOKEN = { cluster: 'shop', hosts: [], authority: 'a', secret: 's' };
const membership = { cluster: 'shop', address: '192.0.2.2' };

function member(isConnected: boolean, isEvicted: boolean): Sources {
  const managed = { membership, wasEvicted: async () => isEvicted };
  return sketchOf<Sources>({ managed, cluster: { store: { isConnected } } });
}

test('a repeated join succeeds, also without etcd, unless it asks for another state or the host was evicted', async () => {
  const [request, same] = [{ token: '' }, { name: 'shop', address: '192.0.2.2', isUnchanged: true }];
  for (const isConnected of [true, false])
    assert.deepEqual(await confirmMembership(member(isConnected, false), request, TOKEN), same);
  await assert.rejects(confirmMembership(member(false, true), request, TOKEN), { code: 'JOIN_PENDING' });
  for (const other of [{ address: '192.0.2.3' }, { temporarySeconds: 60 }])
    await assert.rejects(confirmMembership(member(true, false), { ...request, ...other }, TOKEN), {
      code: 'CLUSTER_EXISTS',
    });
});

test('only a lasting token makes a join wait for a cluster that does not answer, and none for a refusal', async () => {
  const attempt = (failure: Error, lasting?: object): Promise<unknown> => {
    const parts = sketchOf<Sources>({
      config: { join: [], noMdns: 'true' },
      managed: { find: () => Promise.reject(failure) },
    });
    return joinCluster(parts, { token: '' }, { ...TOKEN, ...(lasting && { lasting }) });
  };
  const silent = new HostError('CLUSTER_UNREACHABLE', 'no host answers');
  await assert.rejects(attempt(silent), { code: 'CLUSTER_UNREACHABLE' });
  await assert.rejects(attempt(silent, {}), { code: 'JOIN_PENDING' });
  await assert.rejects(attempt(new UserError('JOIN_REFUSED', 'the token is not valid'), {}), {
    code: 'JOIN_REFUSED',
  });
});
