import assert from 'node:assert/strict';
import { test } from 'node:test';
import { compile, trace, type TraceQuery } from '../../policy/index.ts';
import { toItems } from './entries.ts';

/** Returns those of the connections, such as `20.0.0.1 443`, `20.0.0.1 ping` or `20.0.0.1 80 /a`, that the entries allow. */
function allowed(entries: string[], ...connections: string[]): string[] {
  const policy = compile([{ endpointSelector: {}, egress: toItems(entries, 'egress', 'allow') }]);
  return connections.filter((text) => {
    const [address, port, path] = text.split(' ');
    const query: TraceQuery = {
      source: ['container:app=web'],
      destination: [`cidr:${address}`],
      dports: [port === 'ping' ? { port: 8, protocol: 'ICMP' } : { port: Number(port), protocol: 'TCP' }],
      ...(path && { request: { kind: 'http', method: 'GET', path, host: 'a.test', headers: [] } }),
    };
    return trace(policy, query, { mode: 'default', groupOf: () => 1 }).verdict !== 'denied';
  });
}

test('internet allows the public addresses, on its port if it has one', () => {
  const connections = ['20.0.0.1 443', '20.0.0.1 22', '192.168.1.9 443', '2a00::1 443'];
  assert.deepEqual(allowed(['internet:443/tcp'], ...connections), ['20.0.0.1 443']);
  assert.deepEqual(allowed(['internet'], ...connections), ['20.0.0.1 443', '20.0.0.1 22']);
});

test('an entry for ping allows no connection, and only its own peer', () => {
  const connections = ['20.0.0.1 ping', '20.0.0.2 ping', '10.0.0.1 ping', '20.0.0.1 443'];
  assert.deepEqual(allowed(['20.0.0.1/icmp'], ...connections), ['20.0.0.1 ping']);
  assert.deepEqual(allowed(['internet/icmp'], ...connections), ['20.0.0.1 ping', '20.0.0.2 ping']);
});

test('a path allows any query, and a method alone any path', () => {
  const requests = ['20.0.0.1 80 /a', '20.0.0.1 80 /a?b=1', '20.0.0.1 80 /ab'];
  assert.deepEqual(allowed(['20.0.0.1:80 GET /a'], ...requests), requests.slice(0, 2));
  assert.deepEqual(allowed(['20.0.0.1:80 GET'], ...requests), requests);
});

test('a denial of the internet says nothing on DNS', () => {
  assert.deepEqual(toItems(['internet'], 'egress', 'deny'), [{ toEntities: ['internet'] }]);
});
