import assert from 'node:assert/strict';
import { test } from 'node:test';
import { createOutside, type OutsideOptions, withDirectPorts } from './outside.ts';

const DUAL = ['10.88.0.7', 'fd88::7'];

function published(network: OutsideOptions, addresses: string[], ...hostAddresses: string[]): string[] {
  const requests = hostAddresses.map((hostAddress) => ({
    protocol: 'tcp' as const,
    port: 80,
    hostAddress,
    hostPort: 8080,
    hostPortEnd: 8080,
  }));
  return withDirectPorts(network, addresses, requests).map(
    ({ hostAddress, hostPort }) => `${hostAddress} ${hostPort}`,
  );
}

test('without options, ports are published only on the host', () => {
  assert.deepEqual(published({}, DUAL, '', '::1'), [' 8080', '::1 8080']);
  assert.equal(createOutside({ gatewayModes: { 6: 'routed' } }, 4), undefined);
});

test('a routed family has the port on the container’s address instead of the host’s', () => {
  assert.deepEqual(published({ gatewayModes: { 6: 'routed' } }, DUAL, ''), ['0.0.0.0 8080', 'fd88::7 80']);
  assert.deepEqual(published({ gatewayModes: { 6: 'routed' } }, DUAL, '127.0.0.1'), ['127.0.0.1 8080']);
  assert.deepEqual(published({ gatewayModes: { 4: 'routed' } }, ['10.88.0.7'], '', '0.0.0.0'), [
    '10.88.0.7 80',
  ]);
});

test('with trusted devices, a port is on both addresses', () => {
  assert.deepEqual(published({ trustedDevices: ['eth1'] }, DUAL, '127.0.0.1'), [
    '127.0.0.1 8080',
    '10.88.0.7 80',
  ]);
});
