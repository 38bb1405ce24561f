import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { api } from '../base/core/index.ts';
import { openConnections } from './open-connections.ts';

test('open connections are reduced to client, server and port', () => {
  const ends = { source: '10.0.0.2', sourceIdentity: 300, destination: '10.0.0.3', destinationIdentity: 301 };
  const table = [
    { sourcePort: 1 },
    { sourcePort: 2 },
    { destinationPort: 81, state: 'new' },
    { destinationPort: 82, state: 'closing' },
    { destinationPort: 0, protocol: 'ICMPv4' },
    { source: '192.0.2.1', sourceIdentity: 2 },
    { source: '192.0.2.2', sourceIdentity: 2 ** 24 + 1 },
  ].map((change) => ({ ...ends, protocol: 'TCP', destinationPort: 80, state: 'established', ...change }));
  const server = { destination: { ip: '10.0.0.3', labels: [] }, protocol: 'TCP', port: 80 };
  assert.deepEqual(openConnections(table as api.BpfConnection[]), [
    { source: { ip: '10.0.0.2', labels: [] }, ...server },
    { source: { ip: '192.0.2.2', labels: ['reserved:world'] }, ...server },
  ]);
});
