import assert from 'node:assert/strict';
import { syncBuiltinESMExports } from 'node:module';
import { test, type TestContext } from 'node:test';
import { setImmediate } from 'node:timers/promises';
import {
  KeyedLock,
  monotonicClock,
  silentLog,
  type TaskOptions,
  UserError,
} from '../../../base/core/index.ts';
import { sketchOf } from '../../../base/core/sketch.test-support.ts';
import { until } from '../../../base/core/wait.test-support.ts';
// past the index: the commands open etcd themselves, so the test replaces the methods of its client.
import { EtcdMembership } from '../../../base/kvstore/etcd/membership.ts';
import { memoryStore } from '../../../base/kvstore/memory-store.test-support.ts';
import { TEMPORARY } from '../../../cluster/index.ts';
import { ClusterCommands } from './commands.ts';
import { type CertificateOptions, openCertificates } from './managed.ts';
import type { Sources } from './sources.ts';

const CLAIMS = ['10.210.0.0/26', '10.210.0.64/26', '10.210.0.128/26', 'block 1'];

/** Returns the host `a` of a cluster, which runs no etcd. The step `failing` throws. */
function member(context: TestContext, failing?: string) {
  const [steps, store] = [[] as string[], memoryStore()];
  let now = 0;
  context.mock.method(monotonicClock, 'now', () => (now += 3_600_000));
  const step = (name: string) => (): never => {
    assert.ok(name !== failing, `${name} has failed`);
    return void steps.push(name) as never;
  };
  const records = (name: string) => ({ withdraw: step(name), resume: step(`resume ${name}`) });
  const sources = sketchOf<Sources>({
    config: { nodeName: 'a', nodeAddress: '192.0.2.2' },
    datapath: { uplinks: { current: [] } },
    log: silentLog,
    managed: { commands: new KeyedLock(), membership: { cluster: 'weir' }, leave: step('leave') },
    membershipHooks: { guards: [{}, { checkLeave: step('guard') }] },
    containers: { ...records('containers'), own: { addresses: () => [{ address: '10.210.0.2' }] } },
    services: { list: () => [{ addresses: ['10.210.0.70'] }] },
    hosts: records('hosts'),
    cluster: {
      store,
      nodes: { ...records('nodes'), requireUnique: async () => {} },
      claims: {
        resume: step('resume claims'),
        releaseAll: async (isUnused) => step(CLAIMS.filter((part) => isUnused?.(part)).join())(),
      },
    },
  });
  return { commands: new ClusterCommands(sources), managed: sources.managed, sources, store, steps };
}

test('a host that leaves withdraws its records, and keeps only the slices with its addresses', async (context) => {
  const { commands, store, steps } = member(context);
  await store.put(`${TEMPORARY}a`, {});
  assert.deepEqual(await commands.leave({ force: false }), { name: 'weir' });
  assert.deepEqual(steps, ['guard', 'containers', 'hosts', '10.210.0.128/26,block 1', 'nodes', 'leave']);
  assert.deepEqual(await store.list(TEMPORARY), []);
});

test('a host that cannot withdraw stays and publishes its records again, unless it is forced', async (context) => {
  const { commands, managed, steps } = member(context, 'hosts');
  await assert.rejects(commands.leave({ force: false }), /hosts has failed/);
  const resumed = ['containers', 'hosts', 'claims', 'nodes'].map((name) => `resume ${name}`);
  assert.deepEqual([steps.splice(0), managed.isLeaving], [['guard', 'containers', ...resumed], false]);
  await commands.leave({ force: true });
  assert.deepEqual(steps, ['containers', '10.210.0.128/26,block 1', 'nodes', 'leave']);
});

test('a host that leaves does not take its revoked certificate for an eviction', async ({ mock }) => {
  const tasks: TaskOptions[] = [];
  const onEvicted = mock.fn(async () => {});
  const managed = { wasEvicted: async () => true, isLeaving: true };
  const store = { isConnected: false, probe: () => Promise.reject(new Error('refused')), watch: () => ({}) };
  const environment = { supervisor: { start: (task: TaskOptions) => tasks.push(task) } } as never;
  await openCertificates(environment, sketchOf<CertificateOptions>({ managed, store, onEvicted })).serve();
  const check = tasks.find(({ name }) => name.includes('evicted'))!.run as () => Promise<void>;
  await check();
  assert.equal(onEvicted.mock.callCount(), 0);
  managed.isLeaving = false;
  await check();
  assert.equal(onEvicted.mock.callCount(), 1);
});

test('a host does not evict itself', async (context) => {
  await assert.rejects(member(context).commands.evict('a'), { code: 'NODE_IS_LOCAL' });
});

test('a member of etcd removes itself before it leaves, unless it is the last host or alone has the data', async (context) => {
  const { commands, sources, steps } = member(context);
  const [world, own] = [
    { hasOtherHosts: true, isLearner: true },
    { id: '1', name: 'a', peerUrl: 'own' },
  ];
  context.mock.method(EtcdMembership.prototype, 'list', async () => [
    { id: '2', name: 'b', peerUrl: 'other', isLearner: world.isLearner },
    own,
  ]);
  context.mock.method(
    EtcdMembership.prototype,
    'remove',
    async (id: string) => void steps.push(`remove ${id}`),
  );
  const close = context.mock.method(EtcdMembership.prototype, 'close');
  Object.assign(sources.managed, { membership: { cluster: 'weir', etcd: {} }, peerUrl: () => 'own' });
  Object.assign(sources.cluster!, {
    access: { cluster: 'weir', urls: ['http://etcd.invalid:2379'] },
    blocks: { hasOtherHosts: async () => world.hasOtherHosts },
  });
  await assert.rejects(commands.leave({ force: false }), { code: 'CLUSTER_NEEDS_HOST' });
  const afterGuard = async (): Promise<string | undefined> => {
    steps.length = 0;
    await commands.leave({ force: false });
    return steps[1];
  };
  world.isLearner = false;
  assert.equal(await afterGuard(), 'remove 1');
  own.peerUrl = 'of a successor';
  assert.equal(await afterGuard(), 'containers');
  assert.equal(close.mock.callCount(), 3);
  own.peerUrl = 'own';
  world.hasOtherHosts = false;
  assert.equal(await afterGuard(), 'containers');
});

test('the agent restarts after it has left', async (context) => {
  const { commands, sources, steps } = member(context);
  Object.assign(sources, { restart: () => steps.push('restart') });
  await commands.leave({ force: false });
  await until('the agent restarts', () => steps.at(-1) === 'restart');
});

test('a forced leave ignores a refusal of the cluster', async (context) => {
  const { commands, sources, steps } = member(context);
  sources.hosts!.withdraw = () => Promise.reject(new UserError('CLUSTER_NEEDS_HOST', 'it has the data'));
  await commands.leave({ force: true });
  assert.equal(steps.at(-1), 'leave');
});

test('only a forced leave gives up on a cluster that does not answer', async (context) => {
  const forced = member(context);
  context.mock.reset();
  const patient = member(context);
  context.mock.timers.enable({ apis: ['setTimeout'] });
  syncBuiltinESMExports();
  context.after(() => {
    context.mock.timers.reset();
    syncBuiltinESMExports();
  });
  for (const { commands, sources } of [forced, patient]) {
    sources.cluster!.nodes.requireUnique = () => new Promise(() => {});
    void commands.leave({ force: sources === forced.sources });
  }
  await setImmediate();
  context.mock.timers.tick(60_000);
  await setImmediate();
  assert.deepEqual([forced.steps, patient.steps], [['leave'], ['guard']]);
});
