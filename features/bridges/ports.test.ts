import assert from 'node:assert/strict';
import { test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { sketchOf } from '../../base/core/sketch.test-support.ts';
import type { Netlink } from '../../base/kernel/index.ts';
import { wakeNeighbours } from './gate.ts';
import { BRIDGE, endpointAt, HostLinks, portName } from './host.test-support.ts';
import { HostPorts } from './ports.ts';

test("only a device with Docker's kind of name on a bridge is a port, until a refresh finds it gone", () => {
  const host = new HostLinks();
  for (const index of [3, 4]) host.addPort(index);
  host.addPort(5, { name: 'veth12345' });
  host.addPort(6, { name: 'weir0000006' });
  host.addPort(7, { master: 3 });
  const ports = new HostPorts(host.netlink);
  assert.deepEqual([...ports.list().keys()], [portName(3), portName(4)]);
  for (const index of [3, 4]) host.links.delete(index);
  ports.refresh([portName(3)]);
  assert.deepEqual([...ports.list().keys()], [portName(4)]);
  ports.refresh();
  assert.equal(ports.list().size, 0);
});

test('a port belongs to the endpoint with its namespace, whatever the container calls its own end', () => {
  const host = new HostLinks();
  host.addPort(3);
  host.addPort(4, { peerNamespace: 7, peerIndex: 103 });
  host.addPort(5, { peerNamespace: 8, peerIndex: 103 });
  host.addPort(6, { master: 2, peerNamespace: 7 });
  host.addPort(9);
  const ports = new HostPorts(Object.assign(host.netlink, { namespaceNumber: () => 7 }));
  const records = {
    bridges: [BRIDGE, { ...BRIDGE, device: 'docker0' }],
    endpoints: [endpointAt(4), endpointAt(3)],
  };
  const existing = fileURLToPath(import.meta.url);
  const found = ports.find(new Set([portName(9)]), records, ({ name }) =>
    name === 'web4' ? existing : undefined,
  );
  assert.deepEqual(
    found.map(({ endpoint, isForeign }) => (isForeign && !endpoint ? 'foreign' : endpoint?.name)),
    ['web3', 'web4', undefined, 'foreign'],
  );
  assert.ok(ports.find(new Set(), undefined, () => undefined).every(({ isForeign }) => !isForeign));
});

test("the host asks again only for an admitted container's own addresses that it has learned", () => {
  const done: string[] = [];
  const neighbours = [
    { address: '172.18.0.2', mac: 'a' },
    { address: '172.18.0.3', mac: 'b' },
    { address: 'fd00::2', mac: '' },
    { address: 'fd00::2', mac: 'a', permanent: true },
  ];
  const netlink = sketchOf<Netlink>({
    link: (port) => (port === 3 ? { master: 1 } : undefined),
    neighbours: () => neighbours,
    deleteNeighbour: ({ address }) => void done.push(`delete ${address}`),
    resolveNeighbour: ({ address }) => void done.push(`resolve ${address}`),
  });
  for (const port of [3, 4]) wakeNeighbours(netlink, port, { ipv4: '172.18.0.2', ipv6: 'fd00::2' });
  assert.deepEqual(done, ['delete 172.18.0.2', 'resolve 172.18.0.2']);
});
