import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { FrontendKind } from '../../policy/index.ts';
import type { NamedEndpoint } from './container-names.ts';
import type { PrivateNames } from './contract.ts';
import { appHost, containerOf, type FakeHost, fakeHost, FakeRuntime } from './host.test-support.ts';

const DENIES = { 'weir.egress-deny': 'git.example:22' };
const REFUSAL = {
  code: 'POLICY_LABEL_INVALID',
  message: /"git.example:22" is a name of the container web,/,
  hint: 'write web:22 instead',
};

/** Returns a host whose container `client` has the private names `ofClient`. */
async function hostWith(ofClient: Partial<PrivateNames> = {}, remote: NamedEndpoint[] = []) {
  const runtime = Object.assign(new FakeRuntime(), {
    privateNamesOf: (id: string) => ({ links: [], hosts: [], ...(id === 'id-of-client' && ofClient) }),
  });
  const forwarders = new Map<string, FrontendKind>();
  const denials = { forwarderOf: (address: string) => forwarders.get(address) };
  const options = { runtime, denials, remoteNames: () => remote };
  return { host: await appHost({}, undefined, options), aliases: runtime.aliases, forwarders, options };
}

async function start({ endpoints }: FakeHost, name: string, labels = {}): Promise<void> {
  const ids = { networkId: 'n-app', endpointId: name };
  const ipv4 = `10.210.0.${endpoints.list().length + 2}`;
  await endpoints.create({ ...ids, addresses: { ipv4, onLink: '10.210.0.0/24' } });
  const container = containerOf(name, { labels, networks: ['app'] });
  await endpoints.join({ ...ids, sandbox: `/ns/${name}`, container });
}

function places({ datapath }: FakeHost): string[] {
  const { labels = [] } = datapath.owners.get('client') ?? {};
  return labels.flatMap((label) => /^weir:egress-deny-at=(.*)/.exec(label)?.[1] ?? []);
}

test('a container has its name and its aliases, also with its network, until it leaves', async () => {
  const { host, aliases } = await hostWith();
  aliases.set('id-of-web app', ['Git.Example']);
  await start(host, 'web');
  const found = (name: string): string[] =>
    host.endpoints.names.addressesOf(name).map(({ address }) => address);
  assert.deepEqual(['git.example', 'web.app', 'web.db'].map(found), [['10.210.0.2'], ['10.210.0.2'], []]);
  await host.endpoints.leave('web');
  assert.deepEqual(found('web'), []);
});

test('a new client is refused if it denies an alias, a link or an --add-host of a container', async () => {
  const cases: [Partial<PrivateNames>, string[]][] = [
    [{}, ['git.example']],
    [{ links: [{ target: 'Web', alias: 'Git.example' }] }, []],
    [{ hosts: [{ name: 'git.example', address: '::ffff:10.210.0.2' }] }, []],
  ];
  for (const [ofClient, ofWeb] of cases) {
    const { host, aliases } = await hostWith(ofClient);
    aliases.set('id-of-web app', ofWeb);
    await start(host, 'web');
    await assert.rejects(start(host, 'client', DENIES), REFUSAL);
    assert.equal(host.datapath.owners.get('client'), undefined);
  }
});

test("a container of another host counts only on the client's network", async () => {
  const web = { name: 'web', labels: [], dnsNames: ['git.example'], addresses: ['10.210.1.2'] };
  const near = await hostWith({}, [{ ...web, network: 'app' }]);
  await assert.rejects(start(near.host, 'client', DENIES), REFUSAL);
  const far = await hostWith({}, [{ ...web, network: 'other' }]);
  await assert.doesNotReject(start(far.host, 'client', DENIES));
});

test('a client may deny its own alias', async () => {
  const { host, aliases } = await hostWith();
  aliases.set('id-of-client app', ['git.example']);
  await start(host, 'client', DENIES);
  assert.deepEqual(host.endpoints.names.warnings, []);
});

test('a running client is named when a container gets a denied name, and keeps running through a restart', async () => {
  const { host, aliases, options } = await hostWith();
  aliases.set('id-of-web app', ['git.example']);
  await start(host, 'client', DENIES);
  assert.deepEqual(host.endpoints.names.warnings, []);
  await start(host, 'web');
  const next = fakeHost(host.records, undefined, options);
  await next.networks.load();
  await next.endpoints.restore();
  for (const { datapath, endpoints } of [host, next]) {
    assert.match(
      String(endpoints.names.warnings),
      /^weir.egress-deny of client: .* \(write web:22 instead\)$/,
    );
    assert.deepEqual(datapath.owners.get('web')?.labels, ['weir:network=app']);
    assert.ok(datapath.owners.has('client'));
  }
});

test('a denied name of --add-host is denied at its address', async () => {
  const hosts = Object.entries({
    'Git.example': '2001:DB8::7',
    'mapped.example': '::ffff:192.0.2.8',
    'other.test': '192.0.2.9',
    'host.docker.internal': 'host-gateway',
  }).map(([name, address]) => ({ name, address }));
  const { host } = await hostWith({ hosts });
  await start(host, 'client', { 'weir.egress-deny': '*.example:22, .internal' });
  assert.deepEqual(places(host), ['2001:db8::7 *.example:22', '192.0.2.8 *.example:22', 'host .internal']);
});

test('a denied name of --add-host follows its address to a service and to this host', async () => {
  const { host, forwarders } = await hostWith({ hosts: [{ name: 'git.example', address: '192.0.2.7' }] });
  await start(host, 'client', DENIES);
  for (const kind of ['service', 'host'] as const) {
    forwarders.set('192.0.2.7', kind);
    await host.endpoints.updatePlaces();
    assert.deepEqual(places(host), ['192.0.2.7 git.example:22', `${kind} git.example:22`]);
  }
});

test('no name counts while the rules in labels are off', async () => {
  const { options, aliases } = await hostWith({ hosts: [{ name: 'git.example', address: 'host-gateway' }] });
  const host = await appHost({}, undefined, { ...options, denials: undefined });
  aliases.set('id-of-web app', ['git.example']);
  await start(host, 'web');
  await start(host, 'client', DENIES);
  assert.deepEqual([host.datapath.owners.size, places(host)], [2, []]);
});
