import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Family } from '../../base/core/index.ts';
import { parseFirewallRule } from '../declared/firewall-rule.ts';
import { parsePolicy } from '../parse/parse.ts';
import { compileHostPolicy } from './host-policy.ts';
import { opennessCheck } from './open-to.ts';

const TCP = 6;

/** Describes a TCP port of a host with a list of `weir firewall set`, and these deny items. */
function describe(
  entries: string,
  port: number,
  more: { deny?: object[]; families?: Family[]; hasContainers?: boolean } = {},
): string {
  const { deny, families = [4, 6], hasContainers = true } = more;
  const rule = { ...parseFirewallRule(entries, 'edge').rule, ...(deny && { ingressDeny: deny }) };
  const policy = compileHostPolicy(parsePolicy(JSON.stringify([rule]), 'test'), { name: 'edge', labels: [] });
  const { openTo, except } = opennessCheck(policy)({ protocol: TCP, port, families, hasContainers });
  return [openTo.join(' '), ...except].join(' - ');
}

test('a port is open to the peers of the items that have it, and else closed', () => {
  const entries = '203.0.113.0/24:8000-8100, [2001:db8::]/32:8080/tcp, all:443, world:80, 10.0.0.1:53/udp';
  assert.equal(describe(entries, 8080), '203.0.113.0/24 2001:db8::/32');
  assert.equal(describe(entries, 8080, { families: [6] }), '2001:db8::/32');
  assert.deepEqual(
    [443, 80, 53].map((port) => describe(entries, port)),
    ['all', 'world', ''],
  );
});

test('SSH is open to all until an item names it, and a port of clusters is closed on a single host', () => {
  assert.deepEqual(
    [describe('none', 22), describe('10.0.0.0/8:22', 22), describe('none', 2482)],
    ['all', '10.0.0.0/8', ''],
  );
});

test('containers are listed, except for ports that weir publishes', () => {
  const entries = 'web:5432, db@shop, role=backup:5432, cluster:9100';
  assert.equal(describe(entries, 5432), 'container web container db@shop containers (role=backup)');
  assert.equal(describe(entries, 9100), 'container db@shop cluster');
  assert.equal(describe(entries, 5432, { hasContainers: false }), '');
});

test('a deny is an exception of the peers that it overlaps, and removes those that it contains', () => {
  const deny = [{ fromCIDR: ['10.1.0.0/16', '192.0.2.0/24'] }];
  assert.equal(describe('10.0.0.0/8:80, 10.1.2.3:80', 80, { deny }), '10.0.0.0/8 - 10.1.0.0/16');
  assert.equal(describe('all:80', 80, { deny }), 'all - 10.1.0.0/16 - 192.0.2.0/24');
  assert.equal(describe('10.0.0.0/8:80', 80, { deny: [{ fromEntities: ['world'] }] }), '');
});

test('a set is shown by its name, with what a deny takes out', () => {
  assert.equal(
    describe('@de:443, @cdn:80-443/tcp, @other:8', 443, { deny: [{ fromCIDR: ['192.0.2.0/24'] }] }),
    '@de @cdn - 192.0.2.0/24',
  );
});

test('the hint for an IPv6 prefix without brackets is a valid item', () => {
  assert.throws(() => describe('2001:db8::/32:443', 443), { hint: 'write [2001:db8::]/32:443' });
});
