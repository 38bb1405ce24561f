/**
 * Today's agent opens the files that a5d2c4af has written beside its store: two secrets, an authority, the audit log and a
 * flow file. Their keys were made for this sample, and protect nothing. Never edit them.
 */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { cpSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import test from 'node:test';
import type { api } from '../../base/core/index.ts';
import { enterEmptyNamespace } from '../kernel/empty-namespace.ts';
import { call, Place } from '../kernel/place.ts';
import { CHECKOUT, WEIR } from '../lab/host.ts';
import { until } from '../lab/run.ts';

await enterEmptyNamespace();
const SAMPLE = join(CHECKOUT, 'test/formats/a5d2c4af');
const sample = (name: string): string => readFileSync(join(SAMPLE, name), 'utf8');

test('the agent keeps the secrets, the authority and the audit log of a5d2c4af, and block lists of formats 1 and 2', async () => {
  await using place = new Place();
  const state = join(place.folder, 'state');
  cpSync(SAMPLE, state, { recursive: true });
  for (const format of ['block-1', 'block-2'])
    cpSync(join(CHECKOUT, 'test/formats', format), join(state, 'block'), { recursive: true });
  assert.equal((await place.start()).isReady, true);
  // the sample has one more entry, which has expired since
  assert.deepEqual(await call<api.BlockEntry[]>(place.api, '/v1/block/lists/manual'), [
    { list: 'manual', entry: '192.0.2.7' },
    { list: 'manual', entry: '2001:db8::/32' },
  ]);
  const sizes = { entries: 2, addresses: 1, prefixes: 1 };
  assert.deepEqual(await call<api.BlockList[]>(place.api, '/v1/block/lists'), [
    { name: 'manual', ...sizes },
    { name: 'office', ...sizes, set: true },
    { name: 'ssh', ...sizes, inbound: true, ports: '22' },
  ]);
  const secrets = await call<api.Secret[]>(place.api, '/v1/secrets');
  assert.deepEqual(
    secrets.map(({ name, kind }) => `${name} ${kind}`),
    ['pages value', 'shop/tls certificate'],
  );
  const { components } = await call<api.Status>(place.api, '/v1/status');
  assert.match(
    components['secrets']?.message ?? '',
    /^secret pages is for \*\.github\.io, which matches the sites of other/,
  );
  const root = readFileSync(join(place.folder, 'run/ca/ca.crt'), 'utf8');
  assert.ok(root.includes('CERTIFICATE') && sample('authority.pem').includes(root));

  await call(place.api, '/v1/secrets/pages', undefined, 'DELETE');
  const log = (): string => readFileSync(join(state, 'audit.log'), 'utf8');
  await until('the deletion is in the audit log', async () => log().includes('secret.delete'));
  assert.ok(log().startsWith(sample('audit.log')));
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
