import assert from 'node:assert/strict';
import { test } from 'node:test';
import { type Sketch, sketchOf } from '../../../base/core/sketch.test-support.ts';
import { RESERVED } from '../../../base/identity/index.ts';
import type { Datapath } from '../../../network/datapath/index.ts';
import { serversAt } from './dns-server.ts';

type Published = Sketch<ReturnType<Datapath['ports']['list']>[number]>;
type Balanced = Sketch<ReturnType<Datapath['balancer']['forDns']>[number]>;

const [TCP, UDP] = [6, 17];
const [HOST, NODE, SERVICE, BACKEND] = ['192.0.2.1', '192.0.2.2', '10.96.0.10', '10.0.0.2'];
const PUBLISHED: Published = {
  protocol: 'udp',
  hostAddress: '0.0.0.0',
  hostPort: 53,
  address: BACKEND,
  port: 5353,
};
const BALANCED: Balanced = {
  protocol: 'udp',
  addresses: [SERVICE],
  port: 53,
  hostPorts: [],
  backends: [{ address: BACKEND, port: 5353 }],
};

function datapathWith(ports: Published[], balanced: Balanced[], cidrs: string[] = []): Datapath {
  return sketchOf<Datapath>({
    ...{ ports: { list: () => ports }, balancer: { forDns: () => balanced } },
    ...{ endpoints: { withAddress: () => undefined }, overlay: { list: () => new Map() } },
    object: { maps: { bridged: new Map(), endpoint: new Map(), ipcache: new Map(), node: new Map() } },
    ipcache: { sources: { host: [HOST], nodes: [{ address: '192.0.2.3' }, { address: NODE }] } },
    enforcement: { ranges: cidrs.map((cidr, at) => ({ cidr, id: 1000 + at, labels: [`cidr:${cidr}`] })) },
  });
}

function targets(datapath: Datapath, to: string, protocol = UDP): string {
  return serversAt(datapath, to, protocol)
    .map(({ address, port, published }) => `${address}:${port}${published ? ' published' : ''}`)
    .join();
}

test('a published port gets the queries to port 53 of the host with its protocol and address', () => {
  const reaches = (change: Published, to: string, protocol = UDP): boolean => {
    const found = targets(datapathWith([{ ...PUBLISHED, ...change }], []), to, protocol);
    assert.ok([`${BACKEND}:5353 published`, `${to}:53`].includes(found), found);
    return found.startsWith(BACKEND);
  };
  assert.deepEqual(
    [HOST, '127.0.0.53', '::1', NODE].map((to) => reaches({}, to)),
    [true, true, false, false],
  );
  assert.deepEqual([reaches({}, HOST, TCP), reaches({ protocol: 'tcp' }, HOST, TCP)], [false, true]);
  const changes: Published[] = [
    { hostAddress: HOST },
    { hostAddress: '127.0.0.1' },
    { hostPort: 54 },
    { except: [HOST] },
  ];
  assert.deepEqual(
    changes.map((change) => reaches(change, HOST)),
    [true, false, false, false],
  );
});

test('the backends of a service get the queries to port 53 of its address, of the host, or of an external address', () => {
  const external = [
    { address: '203.0.113.1', port: 53 },
    { address: '203.0.113.2', port: 54 },
  ];
  const cases: [Balanced, to: string, expected?: string][] = [
    [{}, SERVICE, `${BACKEND}:5353`],
    [{ protocol: 'any', port: 0, backends: [{ address: BACKEND, port: 0 }] }, SERVICE, `${BACKEND}:53`],
    [{ protocol: 'tcp' }, SERVICE],
    [{ port: 54 }, SERVICE],
    [{}, '10.96.0.11'],
    [{}, HOST],
    [{ hostPorts: [53] }, HOST, `${BACKEND}:5353 published`],
    [{ external }, '203.0.113.1', `${BACKEND}:5353 published`],
    [{ external }, '203.0.113.2'],
  ];
  for (const [change, to, expected = `${to}:53`] of cases)
    assert.equal(
      targets(datapathWith([], [{ ...BALANCED, ...change }]), to),
      expected,
      JSON.stringify(change),
    );
});

test('a server that is no container is the host, another host, the narrowest range around it, or the world', () => {
  const peerAt = (address: string, cidrs: string[]) =>
    serversAt(datapathWith([], [], cidrs), address, UDP)[0]?.peer;
  const cidrs = ['192.0.0.0/16', '192.0.2.0/24', '198.51.100.0/25'];
  const node = { id: RESERVED['remote-node'], labels: ['reserved:remote-node'] };
  assert.deepEqual(peerAt(HOST, cidrs), { id: RESERVED.host, labels: ['reserved:host'] });
  assert.deepEqual(
    [peerAt(NODE, []), peerAt(NODE, cidrs)],
    [node, { ...node, cidr: '192.0.2.0/24', range: 1001 }],
  );
  assert.equal(peerAt('192.0.2.9', cidrs)?.id, 1001);
  assert.deepEqual(peerAt('203.0.113.1', cidrs), { id: RESERVED.world, labels: ['reserved:world'] });
});
