/** Containers follow the rules in labels, the policy and their guests, also through a restart of the agent. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { eventually } from '../../base/core/wait.test-support.ts';
import { memoryStore } from '../../base/kvstore/memory-store.test-support.ts';
import { Extensions } from '../extensions.ts';
import { openNode } from './node.test-support.ts';

const APP = 'weir:network=app';

test('a start opens the services and runs the steps of features before the commit, and guards checksums after it', async (t) => {
  const extensions = new Extensions();
  let hasRun = false;
  extensions.beforeCommit.push(() => void (hasRun = true));
  const { steps } = await openNode(t, memoryStore(), extensions);
  assert.deepEqual(
    [steps, hasRun],
    [['restore endpoints', 'open services', 'commit', 'guard checksums'], true],
  );
});

test('a running container gets its name in its identity when a label or an imported rule contains it', async (t) => {
  const { run, policy, labelsOf } = await openNode(t);
  for (const name of ['db', 'cache']) await run(name);
  await run('web', { 'weir.egress': 'db:5432' });
  assert.deepEqual([labelsOf('db'), labelsOf('cache')], [['weir:name=db', APP], [APP]]);
  const text = JSON.stringify([
    { endpointSelector: { matchLabels: { 'weir:name': 'cache' } }, ingress: [{}] },
  ]);
  await policy.import([{ name: 'rules.json', text }], { replaceAll: false });
  await eventually(() => assert.deepEqual(labelsOf('cache'), ['weir:name=cache', APP]));
});

test('the rules of a guest restrict its owner and name their peers, also after a restart', async (t) => {
  const first = await openNode(t);
  for (const name of ['web', 'db', 'other']) await first.run(name);
  const job = { id: 'id-of-job', name: 'job', owner: 'id-of-web', labels: { 'weir.egress': 'db' } };
  await first.guests.replace('docker', [job]);
  for (const { labelsOf } of [first, await openNode(t, first.store)])
    assert.deepEqual(['web', 'db', 'other'].map(labelsOf), [
      ['weir:guest-egress=db', APP],
      ['weir:name=db', APP],
      [APP],
    ]);
});

test('the sources of a container are in the map after its start and after a restart', async (t) => {
  const first = await openNode(t);
  await first.run('router', { 'weir.sources': '10.244.0.0/16' });
  for (const { rig } of [first, await openNode(t, first.store)])
    assert.deepEqual(
      Array.from(rig.fake.maps.claim.entries(), ([{ ifindex, address }]) => [ifindex, address]),
      [[2, '10.244.0.0']],
    );
});

test('a container with a wrong label does not start, and a correct one joins the services', async (t) => {
  const { run, services } = await openNode(t);
  await assert.rejects(run('bad', { 'weir.egres': 'none' }), { code: 'POLICY_LABEL_INVALID' });
  await run('web');
  assert.deepEqual([...services.members.keys()], ['web']);
});

test("a starting container's namespace is visited after a change of links", async (t) => {
  const { run, datapath, endpoints, visited } = await openNode(t);
  await run('web');
  await endpoints.create({ networkId: 'app', endpointId: 'new', addresses: { ipv4: '10.210.0.9' } });
  visited.length = 0;
  datapath.onLinkChange.emit();
  assert.deepEqual(visited, ['web']);
});

test('a task looks for the interface of a container that lacks a route each second, until the container leaves', async (t) => {
  const { run, endpoints, supervisor } = await openNode(t);
  const task = [...supervisor.tasks].find(({ name }) => name === 'update the routes of containers')!;
  const nextDelay = async (): Promise<unknown> => task.run(t.signal, () => {});
  await run('web');
  await endpoints.addSubnets('app', ['10.210.4.0/24']);
  assert.deepEqual([await nextDelay(), await nextDelay(), supervisor.wakeUps], [1_000, 1_000, 1]);
  endpoints.started('id-of-web');
  assert.equal(supervisor.wakeUps, 2);
  await endpoints.leave('web');
  assert.equal(await nextDelay(), undefined);
});

test('a denied name of --add-host follows the addresses of the host and of services, also into a restart', async (t) => {
  const placeIn = ({ labelsOf }: typeof first): string | undefined =>
    /egress-deny-at=(host|service)/.exec(String(labelsOf('web')))?.[1];
  const first = await openNode(t);
  await first.run('web', { 'weir.egress-deny': 'git.example:22' });
  const { ipcache, floating, balancer } = first.datapath;
  const places = [];
  for (const [addresses, changes] of [
    [ipcache.sources.host, ipcache.onHost],
    [ipcache.sources.floating, floating.onChange],
    [first.serviceAddresses, balancer.onAddresses],
  ] as const)
    for (const change of [() => addresses.push('10.210.0.99'), () => addresses.pop()]) {
      change();
      const { wakeUps } = first.supervisor;
      changes.emit();
      assert.equal(first.supervisor.wakeUps, wakeUps + 1);
      await first.supervisor.runAll();
      places.push(placeIn(first));
    }
  assert.deepEqual(
    places,
    ['host', 'host', 'service'].flatMap((place) => [place, undefined]),
  );
  assert.equal(placeIn(await openNode(t, first.store, undefined, true)), 'service');
});

test('a denial by name leaves the identity of its server as it is, and the status names the entry', async (t) => {
  const extensions = new Extensions();
  const { run, labelsOf } = await openNode(t, memoryStore(), extensions);
  await run('client', { 'weir.egress-deny': '*.app:22' });
  await run('web');
  assert.deepEqual(labelsOf('web'), [APP]);
  assert.match(String(extensions.policyWarnings.flatMap((list) => list())), /of client: .*\(add web:22\)/);
});
