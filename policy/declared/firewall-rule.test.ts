import assert from 'node:assert/strict';
import { test } from 'node:test';
import { describeError } from '../../base/core/index.ts';
import { parseFirewallRule } from './firewall-rule.ts';

test('a list becomes a rule for one host or for all, each with its own label', () => {
  assert.deepEqual(parseFirewallRule('203.0.113.0/24:22/tcp', 'edge').rule, {
    labels: ['weir:firewall=edge'],
    nodeSelector: { matchLabels: { 'weir:name': 'edge' } },
    ingress: [{ fromCIDR: ['203.0.113.0/24'], toPorts: [{ ports: [{ port: '22', protocol: 'TCP' }] }] }],
  });
  const { labels, nodeSelector } = parseFirewallRule('all:443', undefined).rule;
  assert.deepEqual([labels, nodeSelector], [['weir:firewall=all'], {}]);
});

test('a list may have lines, comments and spare commas', () => {
  const { rule } = parseFirewallRule('# web\r\nall:80,, all:443 ,\r\n', 'edge');
  assert.deepEqual(rule, parseFirewallRule('all:80, all:443', 'edge').rule);
});

test('a wrong item is refused with its position and a correct form', () => {
  const cases: [string, RegExp][] = [
    ['all:80, 443', /entry 2 "443": is a port without a peer .*all:443/],
    ['', /entry 1 "": is empty/],
    ['ALL:443', /lower case/],
    ['example.com:443', /DNS name/],
    ['all:80 GET /', /no rules on requests/],
    ['10.0.0.1/8:22', /not an address/],
  ];
  for (const [entries, message] of cases)
    assert.throws(
      () => parseFirewallRule(entries, 'edge'),
      (error) => message.test(describeError(error)),
      entries,
    );
});

test('a word of other firewalls is read as a container, with a warning', () => {
  const { warnings } = parseFirewallRule('any:443, ssh, tailscale0:22, web:80', 'edge');
  assert.deepEqual(
    warnings.map((warning) => warning.split(' ')[0]),
    ['"any"', '"ssh"', '"tailscale0"'],
  );
});
