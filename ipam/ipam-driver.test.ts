import { test } from 'node:test';
import assert from 'node:assert/strict';
import request from 'supertest';
import { PLUGIN_CONTENT_TYPE, pluginListener, silentLog } from '../base/core/index.ts';
import { openEmbeddedStore } from '../base/kvstore/index.ts';
import { newStoreFile } from './ipam.test-support.ts';
import { createIpamDriver } from './ipam-driver.ts';
import { Ipam } from './ipam.ts';
import { recordSharedPools } from './shared-pools.ts';

type Call = (method: string, body?: object) => Promise<Record<string, unknown>>;

interface TestIpam extends AsyncDisposable {
  call: Call;
  ipam: Ipam;
}

/** Creates a driver with Express. `call` sends requests in dockerd's format. */
async function driver(legacySubnets: string[] = []): Promise<TestIpam> {
  const store = await openEmbeddedStore({ file: newStoreFile(), log: silentLog });
  await recordSharedPools(store, legacySubnets);
  const ipam = await Ipam.open({
    store,
    clusters: [{ cidr: '10.210.0.0/16', subnetLength: 24 }],
  });
  const app = pluginListener(createIpamDriver(ipam, { log: silentLog }));
  const call: Call = async (method, body) => {
    const sent = request(app)
      .post(`/IpamDriver.${method}`)
      .set('Accept', PLUGIN_CONTENT_TYPE)
      .unset('Content-Type');
    const response = await sent
      .send(body === undefined ? undefined : Buffer.from(`${JSON.stringify(body)}\n`))
      .buffer(true)
      .parse((from, done) => {
        let text = '';
        from.on('data', (chunk: Buffer) => (text += chunk.toString()));
        from.on('end', () => done(null, JSON.parse(text)));
      });
    assert.equal(response.status, 200);
    assert.equal(response.headers['content-type'], PLUGIN_CONTENT_TYPE);
    return response.body as Record<string, unknown>;
  };
  return { call, ipam, [Symbol.asyncDispose]: () => store.close() };
}

const POOL = { AddressSpace: 'local', Pool: '', SubPool: '', Options: {}, V6: false };
const GATEWAY = { RequestAddressType: 'com.docker.network.gateway' };

test('answers capabilities and address spaces without a request body', async () => {
  await using at = await driver();
  assert.deepEqual(await at.call('GetCapabilities'), {
    RequiresMACAddress: false,
    RequiresRequestReplay: false,
  });
  assert.deepEqual(await at.call('GetDefaultAddressSpaces'), {
    LocalDefaultAddressSpace: 'local',
    GlobalDefaultAddressSpace: 'global',
  });
});

test("allocates a subnet, its gateway and addresses with the subnet's prefix length", async () => {
  await using at = await driver();
  const pool = await at.call('RequestPool', { ...POOL, Options: null });
  const { PoolID } = pool;
  assert.deepEqual(pool, { PoolID, Pool: '10.210.1.0/24', Data: {} });
  const request = (Options: object | null): Promise<object> =>
    at.call('RequestAddress', { PoolID, Address: '', Options });
  assert.deepEqual(await request(GATEWAY), { Address: '10.210.1.1/24', Data: {} });
  assert.deepEqual(await request(null), { Address: '10.210.1.2/24', Data: {} });
  for (const Address of ['10.210.1.1', '10.210.1.1', '10.210.1.2'])
    assert.deepEqual(await at.call('ReleaseAddress', { PoolID, Address }), {});
  for (let n = 0; n < 2; n++) assert.deepEqual(await at.call('ReleasePool', { PoolID }), {});
  assert.deepEqual(at.ipam.list(), []);
});

test('rejects options of the user, but not those of Docker', async () => {
  await using at = await driver();
  const refused = await at.call('RequestPool', {
    ...POOL,
    Options: { 'com.docker.network.ipam.serial': 'true', color: 'blue' },
  });
  assert.equal(
    refused['Error'],
    'IPAM option "color" is unknown (weir has no --ipam-opt options) [IPAM_OPTION_UNKNOWN]',
  );
  assert.ok(
    'PoolID' in
      (await at.call('RequestPool', { ...POOL, Options: { 'com.docker.network.ipam.serial': 'true' } })),
  );
});

test('returns another subnet for a repeated request, so that dockerd can reject the first', async () => {
  await using at = await driver();
  const [first, second] = [await at.call('RequestPool', POOL), await at.call('RequestPool', POOL)];
  assert.deepEqual([first['Pool'], second['Pool']], ['10.210.1.0/24', '10.210.2.0/24']);
});

test('the answer for a shared subnet has its gateway, so that Docker requests none', async () => {
  await using at = await driver(['10.77.0.0/24']);
  const { Data } = await at.call('RequestPool', { AddressSpace: 'local', Pool: '10.77.0.0/24' });
  assert.deepEqual(Data, { 'com.docker.network.gateway': '10.77.0.1/32' });
});

test('a swarm manager that has asked for the address spaces can repeat the request for its pool', async () => {
  await using at = await driver();
  const body = { AddressSpace: 'global', Pool: '10.77.0.0/24' };
  const first = await at.call('RequestPool', body);
  await at.call('RequestAddress', { PoolID: first['PoolID'] });
  await at.call('GetDefaultAddressSpaces');
  assert.deepEqual(await at.call('RequestPool', body), first);
});
