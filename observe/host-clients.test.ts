import assert from 'node:assert/strict';
import { test } from 'node:test';
import { CLIENTS_PER_RANGE, HostClients } from './host-clients.ts';

const TCP = 6;

test('a crowd from the internet pushes out neither private clients nor those of another port', () => {
  const clients = new HostClients();
  clients.add({ address: '192.168.1.5', protocol: TCP, port: 443, lastSeen: 1 });
  clients.add({ address: '203.0.113.9', protocol: TCP, port: 22, lastSeen: 2 });
  for (let at = 0; at < 20_000; at++)
    clients.add({ address: `198.18.${at >> 8}.${at & 255}`, protocol: TCP, port: 443, lastSeen: 3 });
  const kept = clients.since(0).map(({ address }) => address);
  assert.deepEqual(kept.slice(0, 2), ['192.168.1.5', '203.0.113.9']);
  assert.deepEqual([kept.length, clients.evictedUntil], [2 + CLIENTS_PER_RANGE, 0]);
});

test('a client of the host is kept once, with its last time, until it expires', () => {
  const clients = new HostClients();
  for (const lastSeen of [10, 30]) clients.add({ address: '2001:db8::1', protocol: TCP, port: 80, lastSeen });
  assert.equal(clients.since(20).length, 1);
  assert.equal(clients.since(0).length, 1);
  clients.expire(31);
  assert.deepEqual(clients.since(0), []);
});

test('with too many ports, the clients of the idlest one are forgotten and its time is reported', () => {
  const clients = new HostClients();
  for (let port = 1; port <= 10_001; port++)
    clients.add({ address: '203.0.113.9', protocol: 17, port, lastSeen: port });
  assert.deepEqual([clients.since(0)[0]?.port, clients.evictedUntil], [2, 1]);
});
