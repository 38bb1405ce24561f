import assert from 'node:assert/strict';
import { test, type TestContext } from 'node:test';
import { Probes } from '../../network/datapath/index.ts';
import { FakeKernel } from './paths.test-support.ts';
import { Paths } from './paths.ts';
import { HOST_RECORD, US } from './peer.test-support.ts';
import type { HostRecord } from './records.ts';

function clusterOf(hosts: Record<string, HostRecord>, peer = US): Parameters<Paths['set']>[0][number] {
  return { peer, hosts: new Map(Object.entries(hosts)), dialer: { hasSucceeded: true } };
}

/** Returns the applied paths to the host `a` of the cluster `us`. */
async function openPaths(context: TestContext) {
  const kernel = new FakeKernel(context);
  const paths = new Paths(kernel.datapath, { file: '', publicKey: 'own' });
  context.after(() => paths.close());
  const set = async (...clusters: ReturnType<typeof clusterOf>[]): Promise<void> => {
    Array.from(paths.set(clusters));
    await paths.apply(clusters.length > 0);
  };
  const probe = (rounds: number): void => {
    for (let round = 0; round < rounds; round++) paths.probe();
  };
  await set(clusterOf({ a: HOST_RECORD }));
  return { kernel, paths, set, probe };
}

test('a host is lost if it is unknown, does not answer, or has rebooted', async (context) => {
  const { kernel, paths, probe } = await openPaths(context);
  const changes: unknown[] = [];
  paths.onReachability.add((...change) => void changes.push(change));
  const lost = (): boolean[] => [1, 2, undefined].map((boot) => paths.isLost('us', 'a', boot));
  assert.deepEqual([lost(), paths.isLost('us', 'b', 1)], [[false, false, false], true]);
  probe(2);
  assert.deepEqual([lost(), paths.isSilent('us', 'a')], [[false, true, false], false]);
  kernel.largestProbe = -1;
  probe(7);
  assert.deepEqual([lost(), paths.isSilent('us', 'a'), paths.onHealth.count], [[true, true, true], true, 2]);
  assert.deepEqual(changes, [
    ['us/a', true],
    ['us/a', false],
  ]);
});

test('a host without an agent is silent after 5 seconds, and stopped after 30 for as long as it answers', async (context) => {
  const { kernel, paths, probe } = await openPaths(context);
  const stateAfter = (idleSeconds: number): unknown[] => {
    kernel.reply = { ...kernel.reply, idleSeconds };
    probe(2);
    return [paths.isSilent('us', 'a'), paths.isStopped('us', 'a'), paths.onHealth.count];
  };
  assert.deepEqual(stateAfter(4), [false, false, 1]);
  assert.deepEqual(stateAfter(30), [true, false, 1]);
  assert.deepEqual(stateAfter(31), [true, true, 2]);
  kernel.largestProbe = -1;
  probe(7);
  assert.equal(paths.isStopped('us', 'a'), false);
});

test("a cluster that announces another host's key does not displace that host, and the own key makes no peer", async (context) => {
  const { kernel, paths, set, probe } = await openPaths(context);
  const first = kernel.peers.at(-1)!.get(HOST_RECORD.publicKey)!;
  const hosts = {
    copy: { ...HOST_RECORD, address: '192.0.2.9' },
    mirror: { ...HOST_RECORD, publicKey: 'own' },
    old: { address: '192.0.2.8', problem: 'no key' },
  };
  probe(2);
  await set(clusterOf({ a: HOST_RECORD }), clusterOf(hosts, { ...US, name: 'asia', secret: 'other' }));
  const [merged, ...others] = kernel.peers.at(-1)!.values();
  assert.deepEqual([merged?.endpoint, others, paths.probed('asia', 'old')], [first.endpoint, [], undefined]);
  assert.deepEqual(merged?.allowedIps.slice(0, first.allowedIps.length), first.allowedIps);
  assert.deepEqual([first.isAnswering, merged?.isAnswering], [false, true]);
});

test('the MTU of a path follows its route, and what the probes get through', async (context) => {
  const { kernel, paths, set, probe } = await openPaths(context);
  assert.deepEqual([kernel.written, paths.hasOtherRoutes()], [[[1_380]], false]);
  kernel.linkMtu = 1_300;
  kernel.datapath.uplinks.onRefresh.emit();
  assert.equal(paths.hasOtherRoutes(), true);
  await set(clusterOf({ a: HOST_RECORD }));
  assert.ok(kernel.written[1]![0]! < 1_300);
  probe(2);
  await paths.apply(true);
  kernel.largestProbe = 1_020;
  probe(30);
  await paths.apply(true);
  assert.deepEqual(kernel.written.slice(2), [[1_000]]);
});

test('the paths are due after a change, a failure or five seconds, and are written only if they differ', async (context) => {
  const { kernel, paths, set, probe } = await openPaths(context);
  const writesAfter = async (change: () => unknown): Promise<number[]> => {
    assert.equal(paths.isDue, false);
    await change();
    assert.equal(paths.isDue, true);
    await paths.apply(true);
    return [kernel.written.length, kernel.peers.length];
  };
  assert.deepEqual(await writesAfter(() => (kernel.now = 5_000)), [1, 1]);
  assert.deepEqual(await writesAfter(() => kernel.datapath.uplinks.onRefresh.emit()), [1, 1]);
  assert.deepEqual(await writesAfter(() => (paths.device.dueAt = 0)), [1, 2]);
  assert.deepEqual(await writesAfter(() => probe(2)), [1, 3]);
  const fail = async (): Promise<void> => {
    kernel.failure = 'no WireGuard';
    await paths.apply(true);
    assert.equal(paths.problem, 'no WireGuard');
    [kernel.failure, kernel.ifindex] = [undefined, 8];
  };
  assert.deepEqual([await writesAfter(fail), paths.problem], [[2, 4], undefined]);
  await set();
  assert.deepEqual([kernel.ifindex, kernel.written.at(-1), kernel.peers.length], [0, [], 4]);
});

test('a change of one route among several is noticed, without a new list of the links', async (context) => {
  const { kernel, paths, set } = await openPaths(context);
  await set(clusterOf({ a: HOST_RECORD, b: { ...HOST_RECORD, address: '192.0.2.2' } }));
  assert.equal(paths.hasOtherRoutes(), false);
  kernel.routeMtus.set('192.0.2.2', 1_200);
  assert.deepEqual([paths.hasOtherRoutes(), kernel.linkLists], [true, 1]);
});

test('a few hosts are all probed in each round, and many only in the first round after a change', async (context) => {
  const { kernel, set, probe } = await openPaths(context);
  const probedInRounds = async (count: number): Promise<boolean[]> => {
    const hosts = Array.from({ length: count }, (_, at) => [
      `h${at}`,
      { ...HOST_RECORD, publicKey: `key${at}` },
    ]);
    await set(clusterOf(Object.fromEntries(hosts)));
    probe(40);
    await set(clusterOf(Object.fromEntries(hosts)));
    return [1, 2].map(() => (kernel.probed.clear(), probe(1), kernel.probed.size === count));
  };
  assert.deepEqual(
    [await probedInRounds(32), await probedInRounds(100)],
    [
      [true, true],
      [true, false],
    ],
  );
});

test('a round of probes that finds nothing new leaves no work', async (context) => {
  const { paths, probe } = await openPaths(context);
  probe(20);
  await paths.apply(true);
  probe(1);
  assert.equal(paths.isDue, false);
});

test('a host is not answering for the device until a probe returns, and no links are read without paths', async (context) => {
  const { kernel, paths, set, probe } = await openPaths(context);
  kernel.largestProbe = -1;
  probe(7);
  await paths.apply(true);
  assert.equal(kernel.peers.at(-1)?.get(HOST_RECORD.publicKey)?.isAnswering, false);
  await set();
  kernel.datapath.uplinks.onRefresh.emit();
  assert.deepEqual([paths.hasOtherRoutes(), kernel.linkLists], [false, 1]);
});

test('the sockets of the paths are closed with them', (context) => {
  const kernel = new FakeKernel(context);
  const own = Object.getOwnPropertyDescriptor(Probes.prototype, Symbol.dispose)!;
  const dispose = (Probes.prototype[Symbol.dispose] = context.mock.fn(own.value as () => void));
  context.after(() => Object.defineProperty(Probes.prototype, Symbol.dispose, own));
  new Paths(kernel.datapath, { file: '', publicKey: 'own' }).close();
  assert.deepEqual([dispose.mock.callCount(), kernel.isClosed], [1, true]);
});
