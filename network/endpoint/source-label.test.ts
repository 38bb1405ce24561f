import assert from 'node:assert/strict';
import { test } from 'node:test';
import { silentLog } from '../../base/core/index.ts';
import type { Claims } from '../datapath/index.ts';
import { fakeHost, FakeMembership, memberOf } from './host.test-support.ts';
import { parseSources, withSourceLabel } from './source-label.ts';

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

test('weir.sources takes a range that starts with the gateway, and 64 items', () => {
  assert.equal(parseSources('10.0.0.0/30', ['10.0.0.0']).length, 1);
  assert.equal(parseSources('10.0.0.2,'.repeat(64), []).length, 64);
});

/** Only the endpoint `e` has a device. */
async function setUp(isRestoring: boolean) {
  const host = fakeHost();
  await host.network('n', {}, { pool6: 'fd00::/64' });
  const claimed = new Map<string, string[]>();
  const set: Claims['set'] = (key, ifindex, prefixes) =>
    void claimed.set(
      key,
      prefixes.map(({ cidr, isVirtual }) => `${ifindex} ${cidr.text}${isVirtual ? ' virtual' : ''}`),
    );
  const claims = { isRestoring, set, remove: (key: string) => void claimed.delete(key) };
  const ifindexOf = (key: string): number | undefined => (key === 'e' ? 7 : undefined);
  const next = new FakeMembership();
  const membership = withSourceLabel({ claims, networks: host.networks, ifindexOf, log: silentLog }, next);
  return { claimed, membership, members: next.members };
}

test('a container claims its sources until it leaves, and those in its subnets are virtual addresses', async () => {
  const { claimed, membership, members } = await setUp(false);
  await membership.join(memberOf({ labels: { 'weir.sources': '10.210.0.100, 10.244.0.0/16, fd00::64' } }));
  assert.deepEqual(claimed.get('e'), [
    '7 10.210.0.100/32 virtual',
    '7 10.244.0.0/16',
    '7 fd00::64/128 virtual',
  ]);
  assert.equal(members.size, 1);
  await membership.leave('e');
  assert.deepEqual([claimed.size, members.size], [0, 0]);
});

test('a container without the label or without a device claims nothing', async () => {
  const { claimed, membership, members } = await setUp(false);
  await membership.join(memberOf({}));
  await membership.join(memberOf({ key: 'gone', labels: { 'weir.sources': '10.210.0.100' } }));
  assert.deepEqual([claimed.size, members.size], [0, 2]);
});

test('a mistake in weir.sources keeps a container from starting, but a running one stays in its services', async () => {
  const member = memberOf({ labels: { 'weir.sources': 'fd00::1' } });
  const [starting, running] = [await setUp(false), await setUp(true)];
  await assert.rejects(starting.membership.join(member), { code: 'SOURCES_INVALID' });
  await running.membership.join(member);
  assert.deepEqual([starting.members.size, running.members.size, running.claimed.size], [0, 1, 0]);
});

test("a container claims no sources on one of Docker's bridges", async () => {
  const { claimed, membership, members } = await setUp(false);
  await membership.join(memberOf({ isBridged: true, labels: { 'weir.sources': '10.210.0.100' } }));
  assert.deepEqual([claimed.size, members.size], [0, 1]);
});
