import assert from 'node:assert/strict';
import { test } from 'node:test';
import { describeError } from '../../base/core/index.ts';
import { spanAddresses, contains, parseRange, spanText } from './range.ts';

test('parses two addresses, a last number, a CIDR and one address', () => {
  const cases = {
    '192.168.1.240-192.168.1.249': '192.168.1.240-192.168.1.249',
    ' 192.168.1.240 - 249\r\n': '192.168.1.240-192.168.1.249',
    '192.168.1.240/29': '192.168.1.240-192.168.1.247',
    '192.168.1.240': '192.168.1.240',
    'FD00:0::F0/126': 'fd00::f0-fd00::f3',
  };
  for (const [addresses, expected] of Object.entries(cases))
    assert.equal(spanText(parseRange('lan', { addresses })), expected);
});

test('a routed range may be a whole IPv6 subnet', () => {
  const range = parseRange('edge', { addresses: '2001:db8::/64', announce: 'route' });
  const [first, second] = spanAddresses(range);
  assert.deepEqual([first, second], ['2001:db8::', '2001:db8::1']);
  assert.equal(contains(range, '2001:db8::ffff:ffff:ffff:ffff'), true);
  assert.equal(contains(range, '2001:db8:0:1::'), false);
});

for (const [name, addresses, announce, message] of [
  ['8080', '192.0.2.1', 'arp', /"8080" is not a name for a range/],
  ['lan', '192.0.2.1', 'bgp', /"bgp" is not a method \(use arp, route, hook\)/],
  ['lan', '', 'arp', /is not a range of addresses/],
  ['lan', '192.0.2.1-', 'arp', /is not a range of addresses/],
  ['lan', '192.0.2.1-256', 'arp', /is not a range of addresses/],
  ['lan', '192.0.2.1,192.0.2.2', 'arp', /is not a range of addresses/],
  ['lan', 'fd00::1-9', 'arp', /is not a range of addresses/],
  ['lan', '192.0.2.9-192.0.2.1', 'arp', /ends before it begins \(write 192.0.2.1-192.0.2.9\)/],
  ['lan', '192.0.2.1-fd00::1', 'arp', /mixes IPv4 and IPv6/],
  ['lan', '192.0.2.240/24', 'arp', /has host bits set/],
  ['lan', '127.0.0.2', 'route', /loopback/],
  ['lan', '0.0.0.0/0', 'route', /reserved/],
  ['lan', '::ffff:c000:201', 'route', /reserved/],
  ['lan', 'fe80::5', 'arp', /link-local/],
  ['lan', 'fd00::/64', 'arp', /can have at most 256/],
] as const)
  test(`refuses the range ${name} "${addresses}" by ${announce}`, () => {
    assert.throws(
      () => parseRange(name, { addresses, announce }),
      (error) => (assert.match(describeError(error), message), true),
    );
  });
