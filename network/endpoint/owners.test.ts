/** The identity and the other properties that the datapath gets for the endpoints of a container. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Owner } from '../datapath/index.ts';
import { assertEmpty } from './assert-empty.test-support.ts';
import type { Container } from './contract.ts';
import type { EndpointsOptions } from './options.ts';
import { appHost, containerOf, type FakeHost, restarted } from './host.test-support.ts';

const APP = 'weir:network=app';
const PLAIN: Owner = {
  ...{ containerId: 'id-of-web', containerName: 'web', identity: 256, labels: [APP] },
  ...{ groups: [2], network: 2, noWorld: false },
};

function hostWith(more: Partial<EndpointsOptions> = {}): Promise<FakeHost> {
  return appHost({}, undefined, { filter: { identityLabels: () => [] }, ...more });
}

/** Starts a container whose runtime passes it with Join. Its endpoint has its name as the key. */
async function start(
  host: FakeHost,
  container: Container,
  more: { runtime?: string; networkId?: string } = {},
) {
  const ids = { networkId: 'n-app', endpointId: container.name, ...more };
  const ipv4 = `10.210.0.${host.endpoints.list().length + 2}`;
  await host.endpoints.create({ ...ids, addresses: { ipv4, onLink: '10.210.0.0/24' } });
  await host.endpoints.join({ ...ids, sandbox: `/ns/${container.name}`, container });
  return host.datapath.owners.get(container.name);
}

test("weir's labels and the rules of the image are part of the identity, whatever the label filter says", async () => {
  const labels = {
    ...{ 'weir.secrets': 'key', 'weir.inspect': 'all', 'weir.only-labels': 'true' },
    ...{ 'weir.egress-deny': 'a.test', 'weir.deny-response': 'icmp' },
  };
  const owner = await start(await hostWith(), containerOf('web', { labels, imageRules: { egress: 'db' } }));
  assert.deepEqual(owner, {
    ...PLAIN,
    rejectsDenied: true,
    labels: [
      ...['weir:image-egress=db', 'weir:secret=key', 'weir:inspect=all', 'weir:only-labels=true'],
      ...['weir:egress-deny=a.test', APP],
    ],
  });
});

test('containers of other runtimes lack a resolver, and only their pods are marked', async () => {
  const pod = { uid: 'u', labels: {} };
  const ownerOf = async (change: Partial<Container>, more = {}): Promise<unknown> =>
    start(await hostWith(), containerOf('web', change), more);
  assert.deepEqual(await ownerOf({}), PLAIN);
  assert.deepEqual(await ownerOf({}, { runtime: 'cni' }), { ...PLAIN, lacksResolver: true });
  assert.deepEqual(await ownerOf({ pod }, { runtime: 'cni' }), {
    ...PLAIN,
    lacksResolver: true,
    isPod: true,
  });
});

test('a closed network gives no network group, and a routed one marks only its own endpoint', async () => {
  const host = await hostWith();
  await host.network('n-closed', { isClosed: true, isRouted: true });
  await host.endpoints.setNetworkName('n-closed', 'closed');
  await start(host, containerOf('web'));
  await host.run('second', 'n-closed', '10.210.0.9', '/ns/web');
  const both = { ...PLAIN, identity: 257, labels: [APP, 'weir:network=closed'], isMultihomed: true };
  assert.deepEqual([...host.datapath.owners.values()], [both, { ...both, network: 0, isRouted: true }]);
});

test('a container loses its identity and its groups while the name of one of its networks is unknown', async () => {
  const host = await hostWith();
  await host.network('n-new');
  await start(host, containerOf('web'));
  await host.run('second', 'n-new', '10.210.0.9', '/ns/web');
  const { labels, groups, network } = host.datapath.owners.get('web') ?? {};
  assert.deepEqual([labels, groups, network, host.identities.held.size], [['reserved:init'], [], 0, 0]);
  await host.endpoints.setNetworkName('n-new', 'new');
  assert.deepEqual(host.datapath.owners.get('web')?.labels, [APP, 'weir:network=new']);
});

test('a name becomes part of the identities of its container and its hooks when a rule contains it', async () => {
  const names = new Set<string>();
  const host = await hostWith({ hasName: (name) => names.has(name) });
  const pod = { uid: 'u', labels: { 'pod-template-hash': '1' } };
  await start(host, containerOf('web'));
  await start(host, containerOf('hook', { hookOf: 'web' }));
  await start(host, containerOf('db'));
  await start(host, containerOf('pod', { pod }));
  names.add('web').add('k8s:pod-template-hash');
  await host.endpoints.updateNames([...names]);
  assert.deepEqual(
    Array.from(host.datapath.owners.values(), ({ labels }) => labels),
    [['weir:name=web', APP], ['weir:name=web', APP], [APP], ['k8s:pod-template-hash=1', APP]],
  );
});

test('the labels of addresses and guests follow an update of the container', async () => {
  const extra: string[] = [];
  const host = await hostWith({
    guestLabels: ({ name }) => extra.map((text) => `${text} of ${name}`),
    addressLabels: (labels, addresses) => extra.map(() => `${labels.length} labels at ${addresses.join()}`),
  });
  await start(host, containerOf('web'));
  extra.push('guest');
  await host.endpoints.updateSandbox('/ns/web');
  assert.deepEqual(host.datapath.owners.get('web')?.labels, ['guest of web', APP, '2 labels at 10.210.0.2']);
});

for (const keepsFormer of [true, false])
  test(`a container with an allow holds ${keepsFormer ? 'both identities' : 'one identity'} until it is removed`, async () => {
    const host = await hostWith({ allowIn: (sandbox) => ({ label: `weir:allow=${sandbox}`, keepsFormer }) });
    const { labels, former } = (await start(host, containerOf('web'))) ?? {};
    assert.deepEqual(labels, [APP, 'weir:allow=/ns/web']);
    assert.deepEqual(former, keepsFormer ? { identity: 256, labels: [APP] } : undefined);
    assert.equal(host.identities.held.size, keepsFormer ? 2 : 1);
    await host.endpoints.remove('web');
    assertEmpty(host);
  });

test('new labels of a pod change only its identity, and survive a restart', async () => {
  const host = await hostWith();
  await start(host, containerOf('web'));
  await start(host, containerOf('db'));
  const pod = { uid: 'u', labels: { app: 'shop' } };
  await host.endpoints.relabel('id-of-web', { pod, imageRules: { ingress: 'none' } });
  for (const { datapath } of [host, await restarted(host)])
    assert.deepEqual(
      Array.from(datapath.owners.values(), ({ labels }) => labels),
      [['k8s:app=shop', 'weir:image-ingress=none', APP], [APP]],
    );
});

test('an update without a change writes neither to the datapath nor to the store', async () => {
  const host = await hostWith();
  await start(host, containerOf('web'));
  const before = [host.datapath.calls.length, host.records.writes];
  await host.endpoints.updateSandbox('/ns/web');
  await host.endpoints.rename('id-of-web', 'web');
  assert.deepEqual([host.datapath.calls.length, host.records.writes], before);
});

test('the other endpoints of a container lose the network of one that is removed without Leave', async () => {
  const host = await hostWith();
  await start(host, containerOf('web'));
  await host.run('second', 'n-db', '10.210.0.9', '/ns/web');
  await host.endpoints.remove('second');
  assert.deepEqual(host.datapath.owners.get('web'), PLAIN);
});

test('a Join that cannot be stored leaves the identity of the container as it was', async () => {
  const host = await hostWith();
  await start(host, containerOf('web'));
  const ids = { networkId: 'n-db', endpointId: 'second' };
  await host.endpoints.create({ ...ids, addresses: { ipv4: '10.210.0.9' } });
  host.records.failing = true;
  await assert.rejects(host.endpoints.join({ ...ids, sandbox: '/ns/web' }), /disk full/);
  assert.deepEqual([host.datapath.owners.get('web'), [...host.identities.held.keys()]], [PLAIN, ['web']]);
});

test('a series becomes part of identities once a rule needs it', async () => {
  const names = new Set<string>();
  const host = await hostWith({ hasName: (name) => names.has(name) });
  const labels = () => Array.from(host.datapath.owners.values(), (owner) => owner.labels);
  await start(host, containerOf('busy_burnell', { series: 'run--alpine' }));
  assert.deepEqual(labels(), [[APP]]);
  await host.endpoints.updateNames([...names.add('weir:series')]);
  assert.deepEqual(labels(), [['weir:series=run--alpine', APP]]);
});
