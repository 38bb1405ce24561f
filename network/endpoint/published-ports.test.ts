import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Network } from './networks.ts';
import { portsOn } from './published-ports.ts';

test('ports without a host address use the binding of the network; a network can ignore ports', () => {
  const first = { protocol: 'tcp', port: 80, hostAddress: '', hostPort: 8080, hostPortEnd: 8080 } as const;
  const second = { ...first, hostAddress: '192.0.2.1' };
  const addresses = (network: Pick<Network, 'ports' | 'hostBinding'>): string[] =>
    portsOn(network, [first, second]).map(({ hostAddress }) => hostAddress);
  assert.deepEqual(addresses({ ports: 'publish' }), ['', '192.0.2.1']);
  assert.deepEqual(addresses({ ports: 'publish', hostBinding: '127.0.0.1' }), ['127.0.0.1', '192.0.2.1']);
  assert.deepEqual(addresses({ ports: 'ignore', hostBinding: '127.0.0.1' }), []);
});
