import assert from 'node:assert/strict';
import test from 'node:test';
import { exampleOfItem, mayCover } from './allows.ts';

test('the example of an item has its peer', () => {
  const peers = {
    'a.io:443': { labels: ['fqdn:a.io'] },
    '**.a.io': { labels: ['fqdn:x.a.io'] },
    '10.0.0.0/8:80': { address: '10.0.0.0/8' },
    'db:5432/tcp': { endpoint: 'container-name:db' },
    'weir:name=db:80': { endpoint: 'container-name:db' },
    'host:80': { labels: ['reserved:host'] },
    'remote-node': { labels: ['reserved:remote-node'] },
    all: { labels: ['reserved:world'] },
  };
  for (const [item, destination] of Object.entries(peers))
    assert.deepEqual(exampleOfItem(item).destination, destination, item);
});

test('the example of an item has its first port, or 443, and a request only for a plain path', () => {
  const https = { port: { port: 443, protocol: 'TCP' } };
  const items = {
    'a.io': https,
    'a.io/udp': { port: { port: 443, protocol: 'UDP' } },
    'a.io:81-90': { port: { port: 81, protocol: 'TCP' } },
    'a.io:443 PUT|GET': { ...https, request: { method: 'PUT', path: '/' } },
    'a.io:443 /v1\\.2/.*': { ...https, request: { method: 'GET', path: '/v1.2/x' } },
    'a.io:443 /[^/]+': https,
  };
  for (const [item, expected] of Object.entries(items))
    assert.deepEqual(exampleOfItem(item), { destination: { labels: ['fqdn:a.io'] }, ...expected }, item);
});

test('an item with a name covers only addresses with such a name, and another item may cover any', () => {
  assert.deepEqual(
    ['*.a.io:443', 'c.io', 'world', '10.0.0.1'].map((item) => mayCover(item, ['b.io', 'x.a.io'])),
    [true, false, true, true],
  );
});
