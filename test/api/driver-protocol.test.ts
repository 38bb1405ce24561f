/** Tests the responses of the plugin socket. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import request from 'supertest';
import { type DriverRig, driverRig } from './driver-rig.ts';

const TYPE = 'application/vnd.docker.plugins.v1.2+json';

async function post(rig: DriverRig, method: string, body: object): Promise<Record<string, unknown>> {
  const response = await request(rig.app)
    .post(`/NetworkDriver.${method}`)
    .send(JSON.stringify(body))
    .expect(200);
  assert.equal(response.headers['content-type'], TYPE);
  return JSON.parse(response.text) as Record<string, unknown>;
}

function network(id: string, options: object = {}, gateway = ''): object {
  return {
    NetworkID: id,
    Options: options,
    IPv4Data: [{ Pool: '10.210.0.0/24', Gateway: gateway }],
    IPv6Data: [],
  };
}

function endpoint(id: string, networkId: string, address: string, more: object = {}): object {
  return {
    NetworkID: networkId,
    EndpointID: id,
    Interface: { Address: address, AddressIPv6: '', MacAddress: '', ...more },
    Options: {},
  };
}

test('Plugin.Activate returns both drivers with the content type of the plugin protocol', async () => {
  const response = await request(driverRig().app).post('/Plugin.Activate').expect(200);
  assert.equal(response.headers['content-type'], TYPE);
  assert.deepEqual(JSON.parse(response.text), { Implements: ['NetworkDriver', 'IpamDriver'] });
});

test('CreateEndpoint returns a MAC address only if the request has none', async () => {
  const rig = driverRig();
  await post(rig, 'CreateNetwork', network('n1'));
  const given = endpoint('e1', 'n1', '10.210.0.5/32', { MacAddress: '02:11:22:33:44:55' });
  assert.deepEqual(await post(rig, 'CreateEndpoint', given), { Interface: {} });
  assert.equal(rig.datapath.specs.get('e1')?.mac, '02:11:22:33:44:55');
  const none = await post(rig, 'CreateEndpoint', endpoint('e2', 'n1', '10.210.0.6/32'));
  assert.deepEqual(none, { Interface: { MacAddress: '02:77:0a:d2:00:06' } });
});

test('Join returns the gateway of the network, but none for an internal network', async () => {
  const rig = driverRig();
  await post(rig, 'CreateNetwork', network('n1', {}, '10.210.0.1/24'));
  await post(rig, 'CreateNetwork', network('n2', { 'com.docker.network.internal': true }, '10.210.0.1/24'));
  await post(rig, 'CreateNetwork', network('n3', {}, '10.210.0.254/24'));
  const gateways: unknown[] = [];
  for (const id of ['1', '2', '3']) {
    await post(rig, 'CreateEndpoint', endpoint(`e${id}`, `n${id}`, `10.210.0.${id}5/24`));
    const join = { NetworkID: `n${id}`, EndpointID: `e${id}`, SandboxKey: '/ns/1' };
    gateways.push((await post(rig, 'Join', join))['Gateway']);
  }
  assert.deepEqual(gateways, ['10.210.0.1', undefined, '10.210.0.254']);
});

test('Join returns a gateway for each address family of the network', async () => {
  const rig = driverRig();
  const IPv6Data = [{ Pool: 'fd00:210::/64', Gateway: 'fd00:210::1/64' }];
  await post(rig, 'CreateNetwork', { ...network('n1', {}, '10.210.0.1/24'), IPv6Data });
  await post(rig, 'CreateNetwork', { NetworkID: 'n2', Options: {}, IPv4Data: [], IPv6Data });
  const both = { AddressIPv6: 'fd00:210::5/64' };
  await post(rig, 'CreateEndpoint', endpoint('e1', 'n1', '10.210.0.5/24', both));
  const six = await post(rig, 'CreateEndpoint', endpoint('e2', 'n2', '', { AddressIPv6: 'fd00:210::6/64' }));
  assert.deepEqual(six, { Interface: { MacAddress: '02:77:00:00:00:06' } });
  const gateways: unknown[] = [];
  for (const id of ['1', '2']) {
    const join = { NetworkID: `n${id}`, EndpointID: `e${id}`, SandboxKey: `/ns/${id}` };
    const { Gateway, GatewayIPv6, StaticRoutes } = await post(rig, 'Join', join);
    gateways.push([Gateway, GatewayIPv6, StaticRoutes]);
  }
  assert.deepEqual(gateways, [
    ['10.210.0.1', 'fd00:210::1', []],
    [undefined, 'fd00:210::1', []],
  ]);
});

test('rejects an endpoint without an address', async () => {
  const rig = driverRig();
  await post(rig, 'CreateNetwork', network('n1'));
  const { Err } = JSON.parse(
    (
      await request(rig.app)
        .post('/NetworkDriver.CreateEndpoint')
        .send(JSON.stringify(endpoint('e1', 'n1', '')))
        .expect(400)
    ).text,
  ) as { Err: string };
  assert.match(Err, /has no IPv4 address: "".*BAD_REQUEST/);
  const mapped = endpoint('e1', 'n1', '', { AddressIPv6: '::ffff:10.210.0.5' });
  await request(rig.app).post('/NetworkDriver.CreateEndpoint').send(JSON.stringify(mapped)).expect(400);
  assert.deepEqual(rig.endpoints.list(), []);
});

const refusals: { name: string; options: object; data?: object; says: RegExp }[] = [
  {
    name: 'without addresses',
    options: {},
    data: {},
    says: /needs addresses, IPv4 or IPv6.*--ipam-driver weir/,
  },
  {
    name: 'without an IPAM driver',
    options: {},
    data: { IPv4Data: [{ Pool: '0.0.0.0/0' }] },
    says: /pool 0\.0\.0\.0\/0 is not an IPv4 network/,
  },
  {
    name: 'with IPv4 addresses as IPv6 pool',
    options: {},
    data: { IPv6Data: [{ Pool: '10.210.0.0/24' }] },
    says: /pool 10\.210\.0\.0\/24 is not an IPv6 network/,
  },
  {
    name: 'with an MTU that is too small for IPv6',
    options: { 'com.docker.network.generic': { 'weir.mtu': '1279' } },
    data: { IPv6Data: [{ Pool: 'fd00:210::/64' }] },
    says: /option weir\.mtu: 1279 is not possible \(write 1280 or more/,
  },
  {
    name: 'with an unknown option',
    options: { 'com.docker.network.generic': { 'weir.parent': 'eth9' } },
    says: /"weir\.parent" \(weir knows weir\.isolation, /,
  },
];

for (const { name, options, data, says } of refusals) {
  test(`rejects a network ${name} in one line and does not create it`, async () => {
    const rig = driverRig();
    const body = { ...network('n1', options), ...(data && { IPv4Data: [], IPv6Data: [], ...data }) };
    const { Err } = await post(rig, 'CreateNetwork', body);
    assert.match(String(Err), says);
    assert.deepEqual(rig.networks.list(), []);
  });
}

const PORTMAP = 'com.docker.network.portmap';
const published = { Proto: 6, IP: '', Port: 80, HostIP: '', HostPort: 8080, HostPortEnd: 8080 };

test('publishes ports on ProgramExternalConnectivity and removes them on RevokeExternalConnectivity', async () => {
  const rig = driverRig();
  const ids = { NetworkID: 'n1', EndpointID: 'e1' };
  const options = { Options: { [PORTMAP]: [published] } };
  await post(rig, 'CreateNetwork', network('n1'));
  await post(rig, 'CreateEndpoint', { ...endpoint('e1', 'n1', '10.210.0.5/32'), ...options });
  await post(rig, 'Join', { ...ids, SandboxKey: '/ns/1', ...options });
  assert.equal(rig.datapath.ports.size, 0, 'no port is published before ProgramExternalConnectivity');
  assert.deepEqual(await post(rig, 'ProgramExternalConnectivity', { ...ids, ...options }), {});
  assert.deepEqual(
    rig.datapath.ports.get('e1')?.map(({ hostPort, address, port }) => [hostPort, address, port]),
    [[8080, '10.210.0.5', 80]],
  );
  for (let time = 0; time < 2; time++)
    assert.deepEqual(await post(rig, 'RevokeExternalConnectivity', ids), {});
  assert.equal(rig.datapath.ports.size, 0);
});

test('rejects an unsupported published port before it creates the endpoint', async () => {
  const rig = driverRig();
  await post(rig, 'CreateNetwork', network('n1'));
  const { Err } = await post(rig, 'CreateEndpoint', {
    ...endpoint('e1', 'n1', '10.210.0.5/32'),
    Options: { [PORTMAP]: [{ ...published, Proto: 132 }] },
  });
  assert.match(String(Err), /cannot publish port 80 of protocol 132 \(weir publishes TCP and UDP\)/);
  assert.equal(rig.datapath.specs.size, 0);
});

test('returns status 500 and the reason for an internal error', async () => {
  const rig = driverRig();
  await post(rig, 'CreateNetwork', network('n1'));
  rig.datapath.createEndpoint = () => Promise.reject(new Error('no memory'));
  const response = await request(rig.app)
    .post('/NetworkDriver.CreateEndpoint')
    .send(JSON.stringify(endpoint('e1', 'n1', '10.210.0.5/32')))
    .expect(500);
  assert.match((JSON.parse(response.text) as { Err: string }).Err, /no memory/);
  assert.deepEqual(rig.endpoints.list(), []);
});
