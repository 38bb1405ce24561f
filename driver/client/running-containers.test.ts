import assert from 'node:assert/strict';
import test from 'node:test';
import { toRunningContainers } from './running-containers.ts';

const networks = [
  { Id: 'a', Driver: 'bridge', Options: { 'com.docker.network.bridge.gateway_mode_ipv6': 'routed' } },
  { Id: 'b', Driver: 'weir' },
];
const containers = [
  {
    Id: '1',
    Names: ['/web'],
    Ports: [
      { IP: '0.0.0.0', PrivatePort: 80, PublicPort: 8080, Type: 'tcp' },
      { PrivatePort: 443, Type: 'tcp' },
    ],
    NetworkSettings: {
      Networks: {
        routed: { NetworkID: 'a', IPAddress: '172.18.0.2', GlobalIPv6Address: '2001:db8::2' },
        shop: { NetworkID: 'b', IPAddress: '10.210.1.2', GlobalIPv6Address: '' },
      },
    },
  },
];

const portsWith = (version: number): string[] =>
  toRunningContainers({ containers, networks, version })[0]!.ports.map(
    ({ address, port }) => `${address} ${port}`,
  );

test("a published port is also listed on a container's own address if its gateway mode opens that", () => {
  assert.deepEqual(portsWith(28), ['0.0.0.0 8080', '2001:db8::2 80']);
});

test('before Docker 28, a published port is listed on all addresses that the container has on bridges', () => {
  assert.deepEqual(portsWith(26), ['0.0.0.0 8080', '172.18.0.2 80', '2001:db8::2 80']);
});
