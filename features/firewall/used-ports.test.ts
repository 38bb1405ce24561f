import assert from 'node:assert/strict';
import { test } from 'node:test';
import { exemptTraffic, needsNoRule, type UsedPort } from './used-ports.ts';

const udp = (port: number, fields: Partial<UsedPort> = {}): UsedPort => ({
  ...{ port, protocol: 'UDP', addresses: ['0.0.0.0'], kind: 'process', owner: 'other', pid: 1 },
  ...fields,
});

test("a DHCP client and the agent's mDNS need no rule, but another program on port 5353 may", () => {
  const cases: [UsedPort, string | undefined, boolean][] = [
    [udp(68), 'dhcp', true],
    [udp(546, { addresses: ['fe80::1'] }), 'dhcp', true],
    [udp(546, { addresses: ['2001:db8::1'] }), undefined, false],
    [udp(5353, { pid: process.pid }), 'mdns', true],
    [udp(5353), 'mdns', false],
    [udp(5353, { addresses: ['192.0.2.1'] }), undefined, false],
    [udp(5353, { kind: 'published' }), undefined, false],
  ];
  for (const [used, ...expected] of cases)
    assert.deepEqual([exemptTraffic(used), needsNoRule(used)], expected, JSON.stringify(used));
});
