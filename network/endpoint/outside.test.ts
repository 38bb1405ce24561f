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

test('a port on an IPv6 address of the host leads to IPv4 only if the container has no IPv6 address', () => {
  const trusted = { trustedDevices: ['eth1'] };
  assert.deepEqual(published(trusted, ['10.88.0.7'], '::1'), ['::1 8080', '10.88.0.7 80']);
  assert.deepEqual(published(trusted, DUAL, '::1'), ['::1 8080', 'fd88::7 80']);
  assert.deepEqual(published(trusted, ['fd88::7'], '127.0.0.1'), ['127.0.0.1 8080']);
});

test('each family gets its own gateway mode and source address, and the trusted devices', () => {
  assert.deepEqual(createOutside({ gatewayModes: { 4: 'routed' } }, 4), { mode: 'routed' });
  assert.deepEqual(createOutside({ hostAddresses: { 4: '192.0.2.1', 6: 'fd00::1' } }, 6), {
    source: 'fd00::1',
  });
  assert.deepEqual(createOutside({ trustedDevices: ['eth1'] }, 6), { trusted: ['eth1'] });
});
