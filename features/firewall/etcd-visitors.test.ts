import assert from 'node:assert/strict';
import { generateKeyPairSync } from 'node:crypto';
import https from 'node:https';
import { syncBuiltinESMExports } from 'node:module';
import { test, type TestContext } from 'node:test';
import { memoryStore } from '../../base/kvstore/memory-store.test-support.ts';
import { Visitors } from '../../cluster/index.ts';
import { ManualSupervisor, openSubsystem } from '../../network/subsystems/node.test-support.ts';
import { etcdVisitorsSubsystem } from './etcd-visitors.ts';

const { privateKey: key } = generateKeyPairSync('ec', { namedCurve: 'P-256' });
const MEMBERS = ['192.0.2.1', '192.0.2.2'];

/** Opens the subsystem on a host that does not reach etcd. Its requests are only noted, and fail. */
async function setUp(context: TestContext) {
  const requests: string[] = [];
  const request = context.mock.method(https, 'request', ({ host, path }: https.RequestOptions) => {
    requests.push(`${host}${path}`);
    throw new Error('no route to host');
  });
  syncBuiltinESMExports();
  context.after(() => (request.mock.restore(), syncBuiltinESMExports()));
  const store = Object.assign(memoryStore(), { isConnected: false });
  const managed = {
    membership: { urls: MEMBERS.map((address) => `https://${address}:2379`) } as object | undefined,
    isLeaving: false,
    ownPair: () => ({ key, certificate: '', authority: '' }),
  };
  const [nodes, supervisor] = [[] as { host: string }[], new ManualSupervisor()];
  const subsystem = await openSubsystem(etcdVisitorsSubsystem, {
    ...{ cluster: { store }, managed, supervisor },
    datapath: { ipcache: { sources: { nodes } } },
  });
  await subsystem.serve?.();
  context.after(() => subsystem.close?.());
  const visited = async (): Promise<string[]> => {
    await supervisor.runAll();
    return requests.splice(0).map((each) => each.replace(/\/visit$/, ''));
  };
  return { store, managed, nodes, supervisor, subsystem, visited };
}

test("a host that does not reach etcd requests a visit from etcd's members and from one further host", async (context) => {
  const { nodes, visited } = await setUp(context);
  assert.deepEqual(await visited(), MEMBERS);
  nodes.push({ host: '192.0.2.8' }, { host: '192.0.2.9' });
  assert.match((await visited()).join(), /^192\.0\.2\.1,192\.0\.2\.2,192\.0\.2\.[89]$/);
});

test('a host requests no visit while it reaches etcd, while it leaves the cluster, or after it has left', async (context) => {
  const { store, managed, visited } = await setUp(context);
  store.isConnected = true;
  assert.deepEqual(await visited(), []);
  [store.isConnected, managed.isLeaving] = [false, true];
  assert.deepEqual(await visited(), []);
  [managed.isLeaving, managed.membership] = [false, undefined];
  assert.deepEqual(await visited(), []);
});

test('each check ends the visits that are over, and closing stops the checks and the watches', async (context) => {
  const { supervisor, subsystem, visited } = await setUp(context);
  await visited();
  const update = context.mock.method(Visitors.prototype, 'update');
  const close = context.mock.method(Visitors.prototype, 'close');
  await visited();
  await subsystem.close?.();
  assert.deepEqual([update.mock.callCount(), close.mock.callCount(), supervisor.tasks.size], [1, 1, 0]);
});

test('a host without a cluster, or with an etcd that weir does not manage, has no visitors', async () => {
  for (const inputs of [{ managed: { membership: {} } }, { cluster: {}, managed: {} }])
    assert.equal((await openSubsystem(etcdVisitorsSubsystem, inputs)).etcdVisitors, undefined);
});
