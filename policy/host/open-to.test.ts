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

test('a deny with a hole does not hide a range that reaches into the hole', () => {
  const deny = [{ fromCIDRSet: [{ cidr: '10.0.0.0/8', except: ['10.1.1.0/24', '10.3.0.0/16'] }] }];
  assert.equal(
    describe('10.1.0.0/16:80, 10.2.0.0/16:80, 192.0.2.1:80', 80, { deny }),
    '10.1.0.0/16 192.0.2.1/32 - 10.0.0.0/8 without 10.1.1.0/24 and 10.3.0.0/16',
  );
});

test('a deny of the world wins over all peers and over sets', () => {
  const deny = [{ fromEntities: ['world'] }];
  assert.deepEqual([describe('all:80', 80, { deny }), describe('@de:80', 80, { deny })], ['remote-node', '']);
});

test('other hosts are listed unless the cluster is, and containers unless all peers are', () => {
  assert.deepEqual(
    ['remote-node, web', 'cluster', 'all, web', 'world, web'].map((entries) => describe(entries, 80)),
    ['remote-node container web', 'cluster', 'all', 'world container web'],
  );
  assert.equal(describe('cluster', 80, { hasContainers: false }), 'remote-node');
});

test('denied containers are exceptions only where containers are allowed', () => {
  const named = { 'weir:name': 'db' };
  const deny = [
    { fromEndpoints: [{ matchLabels: named }, { matchLabels: { ...named, a: 'b' } }] },
    { fromEndpoints: [{ matchLabels: named, matchExpressions: [{ key: 'c', operator: 'Exists' }] }] },
  ];
  const except = / - container db - containers \(.*a=b\) - containers \(.*c.*\)$/;
  for (const entries of ['all', 'web']) assert.match(describe(entries, 80, { deny }), except);
  assert.equal(describe('world', 80, { deny }), 'world');
});

test('the entity cluster stands for the other hosts, and not for a range beside it', () => {
  assert.equal(describe('cluster:80, 10.0.0.0/8:80', 80), '10.0.0.0/8 cluster');
});
