/** Sends invalid and mutated calls to the IPAM driver. Each one must get a one-line error and change nothing. */
import { test } from 'node:test';
import assert from 'node:assert/strict';
import { Agent, createServer, request } from 'node:http';
import type { Server } from 'node:http';
import { once } from 'node:events';
import { connect } from 'node:net';
import type { AddressInfo } from 'node:net';
import * as fc from 'fast-check';
import { pluginListener, silentLog } from '../../base/core/index.ts';
import { newFile, open } from '../../base/kvstore/embedded/files.test-support.ts';
import { Ipam, createIpamDriver } from '../../ipam/index.ts';
import type { Entry } from '../../base/kvstore/index.ts';
import { runs } from '../support/runs.ts';

interface Answer {
  status: number;
  body: Record<string, unknown>;
}

interface TestDriver extends AsyncDisposable {
  server: Server;
  ipam: Ipam;
  freePool: string;
  fullPool: string;
  state(): Promise<Entry[]>;
  post(method: string, body: Buffer | string): Promise<Answer>;
}

/** Starts a driver with a pool that has free addresses and a full one, on a real server. */
async function startDriver(): Promise<TestDriver> {
  const store = await open(newFile());
  const ipam = await Ipam.open({ store, clusters: [{ cidr: '10.210.0.0/16', subnetLength: 24 }] });
  const server = createServer(pluginListener(createIpamDriver(ipam, { log: silentLog })));
  server.listen(0, '127.0.0.1');
  await once(server, 'listening');
  const agent = new Agent({ keepAlive: true, maxSockets: 4 });
  const { port } = server.address() as AddressInfo;
  const post = async (method: string, body: Buffer | string): Promise<Answer> => {
    const sent = request({ port, host: '127.0.0.1', agent, method: 'POST', path: `/IpamDriver.${method}` });
    sent.end(body);
    const [response] = (await once(sent, 'response')) as [NodeJS.ReadableStream & { statusCode: number }];
    let text = '';
    for await (const chunk of response) text += String(chunk);
    return { status: response.statusCode, body: JSON.parse(text) as Record<string, unknown> };
  };
  const { id: freePool } = await ipam.requestPool({
    addressSpace: 'local',
    subnet: '',
    range: '',
    ipv6: false,
  });
  const { id: fullPool } = await ipam.requestPool({
    addressSpace: 'local',
    subnet: '10.77.0.0/30',
    range: '',
    ipv6: false,
  });
  for (const [poolId, isGateway] of [
    [freePool, false],
    [fullPool, true],
    [fullPool, false],
  ] as const)
    await ipam.requestAddress({ poolId, address: '', isGateway });
  const close = async (): Promise<void> => {
    agent.destroy();
    server.close();
    await store.close();
  };
  return {
    server,
    ipam,
    freePool,
    fullPool,
    state: () => store.list(''),
    post,
    [Symbol.asyncDispose]: close,
  };
}

function assertRefused({ status, body }: Answer, what: string): void {
  const text = body['Error'];
  assert.ok(
    typeof text === 'string' && text !== '' && !text.includes('\n') && text.length < 500,
    `${what}: ${JSON.stringify(body)}`,
  );
  assert.equal(body['Err'], text);
  assert.ok(status === 200 || (status >= 400 && status < 500), `${what}: ${status} ${text}`);
}

/** Returns calls with valid field names and invalid values. */
function wrongBodies({ freePool, fullPool }: TestDriver): fc.Arbitrary<[method: string, body: string]> {
  const notText = fc.oneof(
    fc.integer(),
    fc.double({ noNaN: true, noDefaultInfinity: true }),
    fc.boolean(),
    fc.array(fc.string(), { maxLength: 2 }),
    fc.dictionary(fc.string(), fc.nat(), { minKeys: 1 }),
  );
  const badAddress = fc.oneof(
    fc.constantFrom(
      '10.77.0.0',
      '10.77.0.3',
      '10.77.0.1',
      '10.210.0.1',
      '10.210.9.9',
      '010.77.0.2',
      '10.77.0',
      '0x0a4d0002',
      '::ffff:10.77.0.2',
      'fd00::1',
      '10.77.0.2/30',
      '256.1.1.1',
      ' 10.77.0.2',
    ),
    fc.string({ minLength: 1 }).filter((text) => !/^\d+\.\d+\.\d+\.\d+$/.test(text)),
    notText,
  );
  const badPool = fc.oneof(
    fc.string(),
    notText,
    fc.constantFrom(
      `${fullPool}0`,
      fullPool.slice(0, -1),
      fullPool.replace('local', 'global'),
      freePool.replace('10.210.1.0', '10.210.7.0'),
      '../..',
      '__proto__',
    ),
  );
  const badSubnet = fc.oneof(
    fc.constantFrom(
      '10.77.0.0/24',
      '10.77.0.0/30',
      '10.210.0.0/16',
      '10.0.0.0/-1',
      '10.0.0.0/24x',
      '10.0.0.0/ 24',
      '10.0.0.1/24',
      '10.0.0.0/33',
      '0.0.0.0/0',
      '127.0.0.0/8',
      '224.0.0.0/4',
      '10.8.0.0/31',
      'fd00::/64',
      '10.0.0.0',
    ),
    fc.string({ minLength: 1 }),
    notText,
  );
  const space = {
    AddressSpace: fc.constant('local'),
    SubPool: fc.constant(''),
    Options: fc.constant({}),
    V6: fc.constant(false),
  };
  const json = (
    method: string,
    shape: Record<string, fc.Arbitrary<unknown>>,
  ): fc.Arbitrary<[string, string]> => fc.record(shape).map((body) => [method, JSON.stringify(body)]);
  return fc.oneof(
    json('RequestPool', { ...space, Pool: badSubnet }),
    json('RequestPool', { ...space, Pool: fc.constant('10.80.0.0/24'), SubPool: badSubnet }),
    json('RequestPool', {
      ...space,
      Pool: fc.constant('10.80.0.0/24'),
      AddressSpace: fc.oneof(fc.string(), notText),
    }),
    json('RequestPool', {
      ...space,
      Pool: fc.constant('10.80.0.0/24'),
      V6: fc.constantFrom(true, 'true', 1, {}),
    }),
    json('RequestPool', {
      ...space,
      Pool: fc.constant('10.80.0.0/24'),
      Options: fc.oneof(
        fc.string(),
        fc.nat(),
        fc.array(fc.nat()),
        fc.dictionary(fc.string(), fc.string(), { minKeys: 1 }),
      ),
    }),
    json('RequestAddress', { PoolID: badPool, Address: fc.constant('') }),
    json('RequestAddress', { PoolID: fc.constantFrom(fullPool, freePool), Address: badAddress }),
    json('RequestAddress', {
      PoolID: fc.constant(freePool),
      Address: fc.constant(''),
      Options: fc.oneof(fc.string({ minLength: 1 }), fc.nat(), fc.array(fc.nat())),
    }),
    json('RequestAddress', {
      PoolID: fc.constant(freePool),
      Address: fc.constant(''),
      Options: fc.record({ RequestAddressType: notText }),
    }),
    json('ReleaseAddress', { PoolID: fc.constantFrom(fullPool, freePool), Address: notText }),
    json('ReleaseAddress', { PoolID: notText, Address: fc.constant('10.77.0.2') }),
    json('ReleasePool', { PoolID: notText }),
  );
}

test('rejects bodies with invalid values without changing anything', async () => {
  await using at = await startDriver();
  const before = await at.state();
  const held = at.ipam.addresses();
  await fc.assert(
    fc.property(wrongBodies(at), async ([method, body]) =>
      assertRefused(await at.post(method, body), `${method} ${body}`),
    ),
    runs(750),
  );
  assert.deepEqual(await at.state(), before);
  assert.deepEqual(at.ipam.addresses(), held);
});

const METHODS = ['RequestPool', 'RequestAddress', 'ReleaseAddress', 'ReleasePool'];

test('rejects bodies that are not JSON objects with status 400 without changing anything', async () => {
  await using at = await startDriver();
  const before = await at.state();
  const valid = JSON.stringify({
    PoolID: at.fullPool,
    Address: '10.77.0.2',
    AddressSpace: 'local',
    Pool: '10.80.0.0/24',
    SubPool: '',
    Options: {},
    V6: false,
  });
  const body = fc.oneof(
    fc.nat(valid.length - 1).map((length) => Buffer.from(valid.slice(0, length))),
    fc.uint8Array({ maxLength: 200 }).map((bytes) => Buffer.from([0x7f, ...bytes])),
    fc
      .jsonValue()
      .filter((value) => typeof value !== 'object' || value === null || Array.isArray(value))
      .map((value) => Buffer.from(JSON.stringify(value))),
    fc
      .constantFrom('', ' ', '{}{}', '['.repeat(100_000), '{"a":'.repeat(50_000), '\uFEFF{}')
      .map((text) => Buffer.from(text)),
  );
  await fc.assert(
    fc.property(fc.constantFrom(...METHODS), body, async (method, bytes) => {
      const answer = await at.post(method, bytes);
      assertRefused(answer, `${method} ${bytes.toString('latin1').slice(0, 200)}`);
      assert.equal(answer.status, 400);
    }),
    runs(750),
  );
  assert.deepEqual(await at.state(), before);
});

test('any mutation of a call gets a valid response and releases no address of others', async () => {
  await using at = await startDriver();
  const held = at.ipam.addresses();
  const calls: [string, object][] = [
    [
      'RequestPool',
      { AddressSpace: 'local', Pool: '10.81.0.0/24', SubPool: '10.81.0.0/25', Options: {}, V6: false },
    ],
    ['RequestAddress', { PoolID: at.freePool, Address: '', Options: null }],
    ['ReleaseAddress', { PoolID: 'local/10.90.0.0/24/0123456789ab', Address: '10.90.0.2' }],
    ['ReleasePool', { PoolID: 'local/10.90.0.0/24/0123456789ab' }],
  ];
  const edit = fc.record({ at: fc.nat(200), drop: fc.nat(3), put: fc.uint8Array({ maxLength: 4 }) });
  await fc.assert(
    fc.property(
      fc.constantFrom(...calls),
      fc.array(edit, { minLength: 1, maxLength: 4 }),
      async ([method, body], edits) => {
        let bytes = Buffer.from(JSON.stringify(body));
        for (const { at: where, drop, put } of edits) {
          const cut = where % bytes.length;
          bytes = Buffer.concat([bytes.subarray(0, cut), put, bytes.subarray(cut + drop), Buffer.from(' ')]);
        }
        const answer = await at.post(method, bytes);
        if ('Error' in answer.body) assertRefused(answer, bytes.toString('latin1'));
        else assert.equal(answer.status, 200);
        if (typeof answer.body['PoolID'] === 'string') await at.ipam.releasePool(answer.body['PoolID']);
        // A mutated pool ID can be the valid ID of another pool with free addresses.
        const given = at.ipam
          .addresses()
          .filter(({ address }) => !held.some((one) => one.address === address));
        for (const { address, poolId } of given) await at.ipam.releaseAddress(poolId, address);
      },
    ),
    runs(500),
  );
  assert.deepEqual(at.ipam.addresses(), held);
});

test('rejects a body that is too large, and ignores interrupted requests', async () => {
  await using at = await startDriver();
  const before = await at.state();
  const large = await at.post('RequestPool', `{"Pool":"${'x'.repeat(17 << 20)}"}`);
  assertRefused(large, 'large');
  assert.equal(large.status, 413);
  const { port } = at.server.address() as AddressInfo;
  for (let n = 0; n < 50; n++) {
    const socket = connect(port, '127.0.0.1');
    socket.on('error', () => undefined);
    socket.write(
      `POST /IpamDriver.RequestAddress HTTP/1.1\r\nHost: x\r\nContent-Length: 500\r\n\r\n{"PoolID":"${at.freePool}","Address":""}`,
    );
    await new Promise((resolve) => setTimeout(resolve, 2));
    socket.destroy();
  }
  assert.equal((await at.post('GetCapabilities', '')).status, 200);
  assert.deepEqual(await at.state(), before);
});
