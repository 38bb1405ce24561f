import assert from 'node:assert/strict';
import { test } from 'node:test';
import { parseSources } from './source-label.ts';

test('weir.sources takes addresses and CIDRs of both families, with commas or spaces', () => {
  const parsed = parseSources(' 10.0.0.100, 10.244.1.0/24\nfd00::/64,', ['10.0.0.1']);
  assert.deepEqual(
    parsed.map(({ text }) => text),
    ['10.0.0.100/32', '10.244.1.0/24', 'fd00::/64'],
  );
});

test('weir.sources refuses names, host bits, the gateway and long lists', () => {
  for (const [text, message] of [
    ['10.0.0.100,vpn', /"vpn" is neither an address nor a CIDR/],
    ['10.244.1.1/24', /without host bits/],
    ['10.0.0.1', /is the gateway/],
    ['10.0.0.2,'.repeat(65), /more than 64/],
  ] as const)
    assert.throws(() => parseSources(text, ['10.0.0.1']), { code: 'SOURCES_INVALID', message });
});
