import assert from 'node:assert/strict';
import { test } from 'node:test';
import { tunnelProtocols } from './host-tunnels.ts';

const NONE = { links: [], hasIpsec: false, sockets: [] };

test('tunnel devices reserve their protocol only while they are up', () => {
  const links = [
    { name: 'tunl0', kind: 'ipip', up: false },
    { name: 'office', kind: 'gretap', up: true },
    { name: 'eth0', up: true },
  ];
  assert.deepEqual(tunnelProtocols({ ...NONE, links }), [47]);
});

test('IPsec policies and raw sockets reserve their protocol, but a socket for ping reserves none', () => {
  assert.deepEqual(tunnelProtocols({ ...NONE, hasIpsec: true, sockets: [1, 58, 4] }), [4, 50]);
});
