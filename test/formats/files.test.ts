/**
 * Today's agent opens the files that a5d2c4af has written beside its store: two secrets, an authority, the audit log and a
 * flow file. It also opens the state folders of 0.3.0 (c8f1c6d2) and 0.4.0 (a89f8675). The keys were made for these samples,
 * and protect nothing. Never edit them.
 */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { cpSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe, test } from 'node:test';
import type { api } from '../../base/core/index.ts';
import { eventually } from '../../base/core/wait.test-support.ts';
import { enterEmptyNamespace } from '../kernel/empty-namespace.ts';
import { call, Place } from '../kernel/place.ts';
import { CHECKOUT, WEIR } from '../lab/host.ts';
import { until } from '../lab/run.ts';

await enterEmptyNamespace();
const SAMPLES = join(CHECKOUT, 'test/formats');
const SAMPLE = join(SAMPLES, 'a5d2c4af');
const sample = (name: string): string => readFileSync(join(SAMPLE, name), 'utf8');

/** Returns the names of an agent's secrets, each with its kind, its destinations, its header and its renewal. */
async function secretsOf(place: Place): Promise<Record<string, unknown[]>> {
  const secrets = await call<api.Secret[]>(place.api, '/v1/secrets');
  return Object.fromEntries(
    secrets.map(({ name, kind, names, header, everySeconds }) => [
      name,
      [kind, ...names, header, everySeconds].filter((each) => each !== undefined),
    ]),
  );
}

/**
 * The host of c8f1c6d2 was named "one". It had network shop with the containers web and guest, and two changes with
 * `--rollback 60s` were pending: a second rule, and new entries of list feed.
 */
describe('an agent with the files of a5d2c4af and 0.3.0, and block lists of formats 1 and 2', () => {
  let place: Place;
  const state = (name = ''): string => join(place.folder, 'state', name);
  const get = <T>(path: string): Promise<T> => call<T>(place.api, path);

  before(async () => {
    place = new Place();
    cpSync(SAMPLE, state(), { recursive: true });
    for (const format of ['block-1', 'block-2'])
      cpSync(join(SAMPLES, format), state('block'), { recursive: true });
    for (const name of ['secrets', 'block', 'image-roots', 'firewall.json'])
      cpSync(join(SAMPLES, 'c8f1c6d2', name), state(name), { recursive: true });
    cpSync(join(SAMPLES, 'c8f1c6d2/store'), state('store.json'));
    cpSync(join(SAMPLES, 'c8f1c6d2/store.journal'), state('store.json.journal'));
    assert.equal((await place.start({ 'node-name': 'one' })).isReady, true);
    // The agent rolls back by itself, unless this machine's clock is behind that of the sample.
    await call(place.api, '/v1/policy/rollback', {});
  });
  after(async () => {
    await place[Symbol.asyncDispose]();
    execFileSync(WEIR, [
      'firewall-table',
      'remove',
      '--state-dir',
      '/nonexistent',
      '--run-dir',
      '/nonexistent',
    ]);
  });

  test('keeps the lists and the exemption, and returns to the list from before an unconfirmed import', async () => {
    // the sample has one more entry, which has expired since
    assert.deepEqual(await get<api.BlockEntry[]>('/v1/block/lists/manual'), [
      { list: 'manual', entry: '192.0.2.7' },
      { list: 'manual', entry: '2001:db8::/32' },
    ]);
    assert.deepEqual(await get('/v1/block/lists/feed'), [{ list: 'feed', entry: '192.0.2.0/25' }]);
    const sizes = { entries: 2, addresses: 1, prefixes: 1 };
    await eventually(async () =>
      assert.deepEqual(await get<api.BlockList[]>('/v1/block/lists'), [
        { name: 'admins', entries: 2, addresses: 0, prefixes: 2, set: true },
        { name: 'feed', entries: 1, addresses: 0, prefixes: 1 },
        { name: 'manual', ...sizes },
        { name: 'office', ...sizes, set: true },
        { name: 'ssh', ...sizes, inbound: true, ports: '22' },
      ]),
    );
    assert.deepEqual(await get('/v1/block/exemptions'), ['192.0.2.200']);
  });

  test("keeps the firewall's rule and that of a guest, and takes back the unconfirmed one", async () => {
    await eventually(async () => assert.equal((await get<api.Policy>('/v1/policy')).revision, 4));
    const rules = JSON.stringify((await get<api.Policy>('/v1/policy')).rules);
    assert.match(rules, /"fromSets":\["admins"\]/);
    assert.match(rules, /"weir:from=guest weir.egress=none"/);
    assert.doesNotMatch(rules, /"fromEntities":\["host"\]/);
  });

  test("keeps the floating ranges, a service's address and the options of a network", async () => {
    assert.deepEqual(await get<api.FloatingRange[]>('/v1/floating/ranges'), [
      { name: 'edge', first: '198.51.100.0', last: '198.51.100.15', announce: 'route', hosts: ['one'] },
      { name: 'lan', first: '192.168.77.240', last: '192.168.77.249', announce: 'arp', hosts: [] },
    ]);
    const addresses = await get<api.FloatingAddress[]>('/v1/floating/addresses');
    assert.deepEqual(
      addresses.map(({ address, range, services }) => [address, range, services]),
      [['192.168.77.240', 'lan', ['web']]],
    );
    const networks = await get<api.Network[]>('/v1/networks');
    assert.deepEqual(
      networks.map(({ name, subnets, mtu }) => [name, subnets, mtu]),
      [['shop', ['10.210.1.0/24'], 1400]],
    );
  });

  test('keeps the secrets of formats 1 to 3', async () => {
    const github = [
      'api.github.com',
      'uploads.github.com',
      'raw.githubusercontent.com',
      'github.com/[^/]+/[^/]+/(info/refs|git-upload-pack|git-receive-pack|info/lfs/.*)',
    ];
    assert.deepEqual(await secretsOf(place), {
      basic: ['value', 'git.example.com', 'Authorization'],
      github: ['value', ...github, 'Authorization'],
      pages: ['value', '*.github.io', 'Authorization'],
      query: ['value', 'maps.example.com', '?key'],
      registry: ['value', 'registry.example.com:5000/v2/token', 'X-Token'],
      renewed: ['value', 'api.example.com', 'Authorization', 1200],
      'shop/tls': ['certificate'],
    });
  });

  test('has the firewall and the secrets in its status', async () => {
    const { components } = await get<api.Status>('/v1/status');
    assert.match(components['host-firewall']?.message ?? '', /^1 rule, mode enforce/);
    assert.match(
      components['secrets']?.message ?? '',
      /^secret pages is for \*\.github\.io, which matches the sites of other/,
    );
  });

  test("keeps the authority, and the bundle with an image's own roots", () => {
    const mounted = (name: string): string => readFileSync(join(place.folder, 'run/ca', name), 'utf8');
    const root = mounted('ca.crt');
    assert.ok(root.includes('CERTIFICATE') && sample('authority.pem').includes(root));
    const id = '841ebfa47dca3e2d';
    assert.ok(mounted(`${id}/bundle.crt`).includes(readFileSync(state(`image-roots/${id}`), 'utf8')));
  });

  test('continues the audit log', async () => {
    await call(place.api, '/v1/secrets/pages', undefined, 'DELETE');
    const log = (): string => readFileSync(state('audit.log'), 'utf8');
    await until('the deletion is in the audit log', async () => log().includes('secret.delete'));
    assert.ok(log().startsWith(sample('audit.log')));
  });
});

/** Project shop was adopted and has got suggested rules. The move of blog was killed. readers.test.ts uses both. */
test('the agent keeps the adopted projects, the secret from a recipe with arguments and the time of an import of 0.4.0', async () => {
  await using place = new Place();
  const [stored, state] = [join(SAMPLES, 'a89f8675'), join(place.folder, 'state')];
  for (const name of ['secrets', 'block']) cpSync(join(stored, name), join(state, name), { recursive: true });
  cpSync(join(stored, 'store'), join(state, 'store.json'));
  cpSync(join(stored, 'store.journal'), join(state, 'store.json.journal'));
  assert.equal((await place.start()).isReady, true);
  const { projects, moves } = await call<api.Adoption>(place.api, '/v1/adoption');
  assert.deepEqual(projects, [
    {
      name: 'shop',
      folder: '/srv/shop',
      command: 'docker compose up -d',
      networks: ['shop_default'],
      files: [{ path: '/srv/shop/compose.yaml', key: 'default', network: 'shop_default' }],
    },
  ]);
  assert.deepEqual(
    moves.map(({ title }) => title),
    ['blog'],
  );
  const networks = await call<api.Network[]>(place.api, '/v1/networks');
  assert.deepEqual(networks.map(({ name, subnets }) => `${name} ${subnets.join()}`).toSorted(), [
    'blog_default 172.19.0.0/16',
    'shop_default 172.18.0.0/16',
  ]);
  const bedrock = [
    'bedrock-runtime.eu-west-1.amazonaws.com',
    'bedrock-mantle.eu-west-1.api.aws',
    'bedrock.eu-west-1.amazonaws.com/(inference-profiles|foundation-models)(/.*)?',
  ];
  assert.deepEqual(await secretsOf(place), { bedrock: ['value', ...bedrock, 'Authorization'] });
  const metrics = await call<api.MetricSample[]>(place.api, '/v1/metrics');
  const imported = metrics.find(({ name }) => name === 'weir_block_import_timestamp_seconds');
  assert.deepEqual([imported?.labels, imported?.value], [{ list: 'feed' }, 1_798_733_890]);
});

test('weir observe reads the flow file of a5d2c4af', () => {
  const lines = execFileSync(WEIR, ['observe', '--input-file', join(SAMPLE, 'flows.jsonl')], {
    encoding: 'utf8',
  });
  assert.equal(lines.trimEnd().split('\n').length, 9);
  assert.match(lines, /client:\d+ .* web:80 .* DROPPED \(HTTP\/1.1 403 0ms \(GET http:\/\/web\/secret\)/);
  assert.match(lines, /client:\d+ .* web:81 .* Policy denied DROPPED/);
});

/** The store has the network shop of `weir network create`, with the container web of a CNI call. */
test("the agent keeps a network without Docker, and removes the endpoint of another runtime's ended container", async () => {
  await using place = new Place();
  const stored = join(CHECKOUT, 'test/formats/cni-1');
  cpSync(join(stored, 'store'), join(place.folder, 'state/store.json'));
  cpSync(join(stored, 'store.journal'), join(place.folder, 'state/store.json.journal'));
  assert.equal((await place.start()).isReady, true);
  const keys = async (): Promise<string> => JSON.stringify(await call(place.api, '/v1/kvstore?local=true'));
  await until(
    'the records of the container are gone',
    async () => !/"(attachments|endpoints)\//.test(await keys()),
  );
  const networks = await call<api.Network[]>(place.api, '/v1/networks');
  assert.deepEqual(
    networks.map(({ name, runtime, gateways, endpoints }) => [name, runtime, gateways, endpoints]),
    [['shop', 'weir', ['10.9.0.1', 'fd09::1'], 0]],
  );
  const pools = await call<api.Pool[]>(place.api, '/v1/ipam');
  assert.deepEqual(
    pools.map(({ cidr, resting }) => `${cidr} ${resting}`),
    ['10.9.0.0/24 1', 'fd09::/64 1'],
  );
});

/** Of 88c22c47, with a Service and a policy of each format. Its API server is gone, so its token opens nothing. */
test('the agent of a node that was installed by hand keeps its network, Services and policy', async () => {
  await using place = new Place();
  const [stored, state] = [join(CHECKOUT, 'test/formats/kubernetes-1'), join(place.folder, 'state')];
  cpSync(join(stored, 'kubernetes'), join(state, 'kubernetes'), { recursive: true });
  cpSync(join(stored, 'store'), join(state, 'store.json'));
  cpSync(join(stored, 'store.journal'), join(state, 'store.json.journal'));
  const settings = join(state, 'kubernetes/settings.json');
  writeFileSync(settings, readFileSync(settings, 'utf8').replace('/var/lib/weir', state));
  assert.equal((await place.start()).isReady, true);
  assert.deepEqual(await call(place.api, '/v1/kubernetes'), {
    role: 'node',
    nodeName: 'node1',
    isRestarting: false,
  });
  const networks = await call<api.Network[]>(place.api, '/v1/networks');
  assert.deepEqual(
    networks.map(({ name, gateways }) => [name, gateways]),
    [['kubernetes', ['10.244.0.1']]],
  );
  const text = async (path: string): Promise<string> => JSON.stringify(await call(place.api, path));
  await until('the Service is served', async () =>
    /default\/web.*10\.96\.1\.1/.test(await text('/v1/services')),
  );
  const { components } = await call<api.Status>(place.api, '/v1/status');
  assert.match(components['kubernetes-policy']?.message ?? '', /^2 /);
  assert.match(components['kubernetes']?.message ?? '', /192\.168\.80\.1:6443/);
});
