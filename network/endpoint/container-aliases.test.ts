import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { PrivateNames } from './contract.ts';
import { appHost, containerOf, type FakeHost, fakeHost, FakeRuntime } from './host.test-support.ts';
import { endpointsStatus } from './status.ts';

const DENIES = { 'weir.egress-deny': 'git.example:22' };
const [GIT, ANY] = ['weir:alias=git.example', 'weir:alias=*.example'];

/** Returns a host whose rules need `labels`. The container `client` has the private names `ofClient`. */
async function hostWith(labels: string[], ofClient: Partial<PrivateNames> = {}) {
  const runtime = Object.assign(new FakeRuntime(), {
    privateNamesOf: (id: string) => ({ links: [], hosts: [], ...(id === 'id-of-client' && ofClient) }),
  });
  const options = { runtime, aliasLabels: () => labels };
  return { host: await appHost({}, undefined, options), aliases: runtime.aliases, options };
}

async function start({ endpoints }: FakeHost, name: string, labels = {}): Promise<void> {
  const ids = { networkId: 'n-app', endpointId: name };
  const ipv4 = `10.210.0.${endpoints.list().length + 2}`;
  await endpoints.create({ ...ids, addresses: { ipv4, onLink: '10.210.0.0/24' } });
  await endpoints.join({ ...ids, sandbox: `/ns/${name}`, container: containerOf(name, { labels }) });
}

function aliasLabels({ datapath }: FakeHost, name: string): string[] | undefined {
  return datapath.owners.get(name)?.labels.filter((label) => label.startsWith('weir:alias='));
}

test('a container starts with a label for each denied name or pattern that matches one of its names', async () => {
  const others = ['weir:alias=web.app', 'weir:alias=id-of-web.app', 'weir:alias=www.app'];
  const { host, aliases } = await hostWith([
    GIT,
    ANY,
    ...others,
    'weir:alias=web.db',
    'weir:alias=b.example',
  ]);
  aliases.set('id-of-web app', ['Git.Example', 'www']).set('id-of-db app', []);
  for (const name of ['web', 'db']) await start(host, name);
  assert.deepEqual([aliasLabels(host, 'web'), aliasLabels(host, 'db')], [[GIT, ANY, ...others], []]);
  assert.equal(await host.endpoints.aliases.retry(), undefined);
  assert.deepEqual(
    ['git.example', 'db.app', 'db.db'].map((name) => host.endpoints.aliases.addressesOf(name)),
    [[{ network: 'app', address: '10.210.0.2' }], [{ network: 'app', address: '10.210.0.3' }], []],
  );
});

test('a running container gets the label when a rule first denies its alias', async () => {
  const labels: string[] = [];
  const { host, aliases } = await hostWith(labels);
  aliases.set('id-of-web app', ['git.example']);
  await start(host, 'web');
  assert.deepEqual(aliasLabels(host, 'web'), []);
  labels.push(ANY);
  await host.endpoints.updateNames(['db', ANY]);
  assert.deepEqual(aliasLabels(host, 'web'), [ANY]);
});

test('aliases that Docker stores late are read again, ever less often, until they are known or the container ends', async () => {
  const { host, aliases } = await hostWith([GIT]);
  let calls = 0;
  host.endpoints.aliases.onDue.add(() => void calls++);
  for (const name of ['web', 'db']) await start(host, name);
  const pauses = [];
  for (const ms of [0, 5000, 3_600_000]) {
    host.pass(ms);
    pauses.push(await host.endpoints.aliases.retry());
  }
  assert.deepEqual([calls, pauses], [2, [10, 500, 60_000]]);
  aliases.set('id-of-web app', ['git.example']);
  await host.endpoints.remove('db');
  assert.equal(await host.endpoints.aliases.retry(), undefined);
  assert.deepEqual(aliasLabels(host, 'web'), [GIT]);
});

test('no aliases are read while no rule denies a name', async () => {
  const { host } = await hostWith([]);
  await start(host, 'web');
  assert.equal(await host.endpoints.aliases.retry(), undefined);
});

test('a denied name that the client gives to a container with --link counts, also after a restart', async () => {
  const { host, options } = await hostWith([GIT], { links: [{ target: 'Web', alias: 'Git.example' }] });
  for (const name of ['web', 'db']) await start(host, name);
  await start(host, 'client', DENIES);
  const next = fakeHost(host.records, undefined, options);
  await next.networks.load();
  await next.endpoints.restore();
  for (const each of [host, next])
    assert.deepEqual([aliasLabels(each, 'web'), aliasLabels(each, 'db')], [[GIT], []]);
});

test('a link counts when the labels of the client arrive late', async () => {
  const { host } = await hostWith([GIT], { links: [{ target: 'web', alias: 'git.example' }] });
  await start(host, 'web');
  await host.run('client', 'n-app', '10.210.0.9', '/ns/client');
  const container = containerOf('client', { labels: DENIES });
  await host.endpoints.resolve('client', { networkName: 'app', container });
  assert.deepEqual(aliasLabels(host, 'web'), [GIT]);
});

test('a link counts when Docker stores it after the join, and when its target is a full ID', async () => {
  const ofClient: Partial<PrivateNames> = {};
  const { host, aliases } = await hostWith([GIT], ofClient);
  await start(host, 'long-named-web');
  await start(host, 'client', DENIES);
  ofClient.links = [{ target: 'id-of-long-named-web', alias: 'git.example' }];
  aliases.set('id-of-client app', []);
  await host.endpoints.updateSandbox('/ns/client');
  await host.endpoints.aliases.retry();
  assert.deepEqual(aliasLabels(host, 'long-named-web'), [GIT]);
});

test("a link does not count for other containers' denials", async () => {
  const { host } = await hostWith([GIT, ANY], { links: [{ target: 'web', alias: 'git.example' }] });
  await start(host, 'web');
  await start(host, 'client', DENIES);
  assert.deepEqual(aliasLabels(host, 'web'), [GIT]);
});

test('the status warns while a container denies a name to which it has given a fixed address', async () => {
  const hosts = ['other.example', 'www.example', 'Git.example'].map((name) => ({
    name,
    address: 'host-gateway',
  }));
  const { host } = await hostWith([GIT], { hosts });
  await start(host, 'client', { 'weir.egress-deny': 'git.example:22, www.example:443' });
  const { state, message } = endpointsStatus(host.endpoints);
  assert.equal(state, 'warning');
  assert.match(message, /; client: weir.egress-deny "git.example:22" misses Git.example, .*or address$/);
  await host.endpoints.remove('client');
  assert.equal(endpointsStatus(host.endpoints).state, 'ok');
});

test('the status warns when the target of a denied link is renamed', async () => {
  const { host } = await hostWith([GIT], { links: [{ target: 'long-named-web', alias: 'git.example' }] });
  await start(host, 'long-named-web');
  await start(host, 'client', DENIES);
  assert.equal(endpointsStatus(host.endpoints).state, 'ok');
  await host.endpoints.rename('id-of-long-named-web', 'new');
  assert.match(
    endpointsStatus(host.endpoints).message,
    /--link target long-named-web is stopped or renamed$/,
  );
});
