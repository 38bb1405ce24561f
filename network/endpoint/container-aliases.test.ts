import assert from 'node:assert/strict';
import { test } from 'node:test';
import { RESERVED } from '../../base/identity/index.ts';
import { containerNamesIn, DeclaredRules, type FrontendKind } from '../../policy/index.ts';
import type { PrivateNames } from './contract.ts';
import { appHost, containerOf, type FakeHost, fakeHost, FakeRuntime } from './host.test-support.ts';
import { endpointsStatus } from './status.ts';

const DENIES = { 'weir.egress-deny': 'git.example:22' };
const [GIT, ANY] = ['weir:alias=git.example', 'weir:alias=*.example'];

/** Returns a host whose rules need `labels`. The container `client` has the private names `ofClient`. */
async function hostWith(
  labels: string[],
  ofClient: Partial<PrivateNames> = {},
  forwarders = new Map<string, FrontendKind>(),
) {
  const runtime = Object.assign(new FakeRuntime(), {
    privateNamesOf: (id: string) => ({ links: [], hosts: [], ...(id === 'id-of-client' && ofClient) }),
  });
  const declared = new DeclaredRules({ mode: 'on', optionsOf: () => ({}) });
  const use = async (used: readonly string[]): Promise<void> => {
    const added = containerNamesIn(declared.of(used)).filter((label) => !labels.includes(label));
    labels.push(...added);
    await host.endpoints.updateNames(added);
  };
  const denials = { forwarderOf: (address: string) => forwarders.get(address), use };
  const options = { runtime, aliasLabels: () => labels, denials };
  const host = await appHost({}, undefined, options);
  return { host, aliases: runtime.aliases, options };
}

async function start({ endpoints }: FakeHost, name: string, labels = {}, networks = ['app']): Promise<void> {
  const ids = { networkId: 'n-app', endpointId: name };
  const ipv4 = `10.210.0.${endpoints.list().length + 2}`;
  await endpoints.create({ ...ids, addresses: { ipv4, onLink: '10.210.0.0/24' } });
  await endpoints.join({
    ...ids,
    sandbox: `/ns/${name}`,
    container: containerOf(name, { labels, networks }),
  });
}

function places({ datapath }: FakeHost): string[] {
  const { labels = [] } = datapath.owners.get('client') ?? {};
  return labels.flatMap((label) => /^weir:egress-deny-at=(.*)/.exec(label)?.[1] ?? []);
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

test('aliases are read again if Docker has not stored them when the first denial comes', async () => {
  const labels: string[] = [];
  const { host, aliases } = await hostWith(labels);
  await start(host, 'web');
  labels.push(GIT);
  await host.endpoints.updateNames(labels);
  aliases.set('id-of-web app', ['git.example']);
  await host.endpoints.aliases.retry();
  assert.deepEqual(aliasLabels(host, 'web'), [GIT]);
});

test('a container that has left its network has no name there', async () => {
  const { host } = await hostWith([]);
  await start(host, 'web');
  await host.endpoints.leave('web');
  assert.deepEqual(host.endpoints.aliases.addressesOf('web'), []);
});

test('no aliases are read while no rule denies a name', async () => {
  const { host } = await hostWith([]);
  await start(host, 'web');
  assert.equal(await host.endpoints.aliases.retry(), undefined);
});

test('a running container that joins a network passes no traffic there until its aliases are known', async () => {
  const { host, aliases } = await hostWith([GIT]);
  await start(host, 'web', {}, ['bridge']);
  const identity = (): number | undefined => host.datapath.owners.get('web')?.identity;
  await host.endpoints.aliases.retry();
  await host.endpoints.updateSandbox('/ns/web');
  assert.deepEqual([identity(), host.datapath.owners.get('web')?.groups], [RESERVED.init, []]);
  assert.equal(host.datapath.calls[1], 'activate web 256', 'other hosts must learn of its denials first');
  aliases.set('id-of-web app', ['git.example']);
  await host.endpoints.aliases.retry();
  assert.deepEqual(aliasLabels(host, 'web'), [GIT]);
});

test('the status names a container whose aliases stay unknown, and a held one stays held', async () => {
  for (const [networks, effect] of [
    [[], 'its traffic there is denied: restart it'],
    [['app'], 'denials of them do not hold'],
  ] as const) {
    const { host, aliases } = await hostWith([GIT]);
    await start(host, 'web', {}, [...networks]);
    const isNamed = [];
    for (const ms of [9_999, 1]) {
      host.pass(ms);
      await host.endpoints.aliases.retry();
      isNamed.push(endpointsStatus(host.endpoints).message.endsWith(`aliases of web on app, so ${effect}`));
    }
    assert.deepEqual([...isNamed, endpointsStatus(host.endpoints).state], [false, true, 'warning']);
    assert.equal(host.datapath.owners.get('web')?.identity === RESERVED.init, networks.length === 0);
    aliases.set('id-of-web app', ['git.example']);
    assert.deepEqual(host.endpoints.aliases.warnings, []);
    await host.endpoints.aliases.retry();
    assert.deepEqual(aliasLabels(host, 'web'), [GIT]);
  }
});

test('a held endpoint stays held when the agent restarts', async () => {
  const { host, options } = await hostWith([GIT]);
  await start(host, 'web', {}, []);
  await start(host, 'db');
  const next = fakeHost(host.records, undefined, options);
  await next.networks.load();
  await next.endpoints.restore();
  assert.deepEqual(
    ['web', 'db'].map((name) => next.datapath.owners.get(name)?.identity === RESERVED.init),
    [true, false],
  );
});

test('an endpoint on docker_gwbridge, which Docker never stores, is not waited for', async () => {
  const { host } = await hostWith([GIT]);
  await host.endpoints.setNetworkName('n-app', 'docker_gwbridge');
  await start(host, 'task', {}, []);
  assert.notEqual(host.datapath.owners.get('task')?.identity, RESERVED.init);
  assert.equal(await host.endpoints.aliases.retry(), undefined);
});

test('a denied name that the client gives to a container with --link counts, also after a restart', async () => {
  const links = ['Git.example', 'www.example'].map((alias, at) => ({ target: ['Web', 'db'][at]!, alias }));
  const { host, options } = await hostWith([GIT], { links });
  for (const name of ['web', 'db']) await start(host, name);
  await start(host, 'client', DENIES);
  const next = fakeHost(host.records, undefined, options);
  await next.networks.load();
  await next.endpoints.restore();
  for (const each of [host, next])
    assert.deepEqual(
      [places(each), aliasLabels(each, 'web'), aliasLabels(each, 'db')],
      [['container:web git.example:22'], ['weir:alias=web'], []],
    );
});

test('a link counts when the labels of the client arrive late', async () => {
  const { host } = await hostWith([GIT], { links: [{ target: 'web', alias: 'git.example' }] });
  await host.run('client', 'n-app', '10.210.0.9', '/ns/client');
  const container = containerOf('client', { labels: DENIES, networks: ['app'] });
  await host.endpoints.resolve('client', { networkName: 'app', container });
  assert.deepEqual(places(host), ['container:web git.example:22']);
});

test('a link counts when Docker stores it after the join, and when its target is a full ID', async () => {
  const ofClient: Partial<PrivateNames> = {};
  const { host, aliases } = await hostWith([GIT], ofClient);
  await start(host, 'long-named-web');
  await start(host, 'client', DENIES, ['bridge']);
  ofClient.links = [{ target: 'id-of-long-named-web', alias: 'git.example' }];
  aliases.set('id-of-client app', []);
  await host.endpoints.aliases.retry();
  assert.deepEqual(aliasLabels(host, 'long-named-web'), ['weir:alias=id-of-long-named-web']);
  assert.deepEqual(places(host), ['container:id-of-long-named-web git.example:22']);
});

test('a link counts if Docker stores it while the endpoint is still joining', async (context) => {
  const ofClient = { links: [{ target: 'db', alias: 'git.example' }] };
  const { host, aliases, options } = await hostWith([GIT], ofClient);
  const use = context.mock.method(options.denials, 'use');
  use.mock.mockImplementationOnce(async () => {
    ofClient.links = [{ target: 'web', alias: 'git.example' }];
    aliases.set('id-of-client app', []);
    await host.endpoints.aliases.retry();
  });
  await start(host, 'client', DENIES, ['bridge']);
  await host.endpoints.aliases.retry();
  assert.deepEqual(places(host), ['container:web git.example:22']);
});

test('a denied name of --add-host is denied at its address, which a container may have', async () => {
  const hosts = Object.entries({
    'Git.example': '2001:DB8::7',
    'mapped.example': '::ffff:10.210.0.2',
    'other.test': '192.0.2.9',
    'host.docker.internal': 'host-gateway',
  }).map(([name, address]) => ({ name, address }));
  const { host } = await hostWith([], { hosts });
  await start(host, 'web');
  await start(host, 'client', { 'weir.egress-deny': '*.example:22, .internal' });
  assert.deepEqual(places(host), ['2001:db8::7 *.example:22', '10.210.0.2 *.example:22', 'host .internal']);
  assert.deepEqual(aliasLabels(host, 'web'), ['weir:alias=10.210.0.2']);
  assert.equal(endpointsStatus(host.endpoints).state, 'ok');
});

test('a denied name of --add-host follows its address to this host or a service, which opens no held endpoint', async () => {
  const forwarders = new Map<string, FrontendKind>();
  const { host, aliases } = await hostWith(
    [GIT],
    { hosts: [{ name: 'git.example', address: '192.0.2.7' }] },
    forwarders,
  );
  await start(host, 'client', DENIES, []);
  forwarders.set('192.0.2.7', 'service');
  await host.endpoints.aliases.retry();
  assert.equal(host.datapath.owners.get('client')?.identity, RESERVED.init);
  aliases.set('id-of-client app', []);
  await host.endpoints.aliases.retry();
  assert.deepEqual(places(host), ['192.0.2.7 git.example:22', 'service git.example:22']);
  forwarders.set('192.0.2.7', 'host');
  await host.endpoints.aliases.retry();
  assert.deepEqual(places(host), ['192.0.2.7 git.example:22', 'host git.example:22']);
});

test('a denied name of --add-host follows its address while the aliases are unknown', async () => {
  const forwarders = new Map<string, FrontendKind>();
  const { host } = await hostWith(
    [GIT],
    { hosts: [{ name: 'git.example', address: '192.0.2.7' }] },
    forwarders,
  );
  await start(host, 'client', DENIES);
  forwarders.set('192.0.2.7', 'host');
  await host.endpoints.aliases.retry();
  assert.ok(places(host).includes('host git.example:22'));
});

test('private names do not count while the rules in labels are off', async () => {
  const { options } = await hostWith([], { hosts: [{ name: 'git.example', address: 'host-gateway' }] });
  const host = await appHost({}, undefined, { ...options, denials: undefined });
  await start(host, 'client', DENIES);
  assert.deepEqual([host.datapath.owners.size, places(host)], [1, []]);
});
