import assert from 'node:assert/strict';
import { test } from 'node:test';
import { exampleOfItem } from './declared/allows.ts';
import { checkPolicyLabels, DeclaredRules } from './declared/declared-rules.ts';
import { denyLabels } from './declared/egress-deny.ts';
import { parseFirewallRule } from './declared/firewall-rule.ts';
import { parsePolicy } from './parse/parse.ts';
import { compile } from './resolve/compile.ts';
import { siteOf } from './resolve/internet.ts';
import type { TraceQuery } from './verdict/query.ts';
import { trace } from './verdict/trace.ts';

const SITE = ['2a00:1:2::/48'];

/** Returns those of the connections, such as `20.0.0.1 443`, `a.test ping` or `a.test 443 SNI`, that the labels allow. */
function allowed(labels: Record<string, string>, connections: string[], site = SITE): string[] {
  const egress = labels['weir.egress'];
  const source = [...(egress ? [`container:weir.egress=${egress}`] : []), ...denyLabels(labels)];
  const declared = new DeclaredRules({ mode: 'on', checksServerNames: true, optionsOf: () => ({}) });
  const policy = compile(declared.of(source));
  return connections.filter((text) => {
    const [peer = '', port, serverName] = text.split(' ');
    const query: TraceQuery = {
      source,
      destination: [`${peer.endsWith('.test') ? 'fqdn' : 'cidr'}:${peer}`],
      dports: [port === 'ping' ? { port: 8, protocol: 'ICMP' } : { port: Number(port), protocol: 'TCP' }],
      ...(serverName && { request: { kind: 'tls', serverName } }),
    };
    return trace(policy, query, { mode: 'default', groupOf: () => 1, site: () => site }).verdict !== 'denied';
  });
}

test('internet allows the public addresses of both families without the site, and brings DNS along', () => {
  const open = ['20.0.0.1 25', '2a00:1:3::1 25', '192.168.1.1 53'];
  const closed = ['20.0.0.1 22', '192.168.1.1 25', '2a00:1:2:7::1 25', 'fd00::1 25', '2002:a00:1::1 25'];
  assert.deepEqual(allowed({ 'weir.egress': 'internet:25' }, [...open, ...closed]), open);
});

test('internet fails closed: an allow has no IPv6 while the site is not known, and a denial has the site too', () => {
  assert.deepEqual(allowed({ 'weir.egress': 'internet' }, ['20.0.0.1 25', '2a00:1:3::1 25'], []), [
    '20.0.0.1 25',
  ]);
  const connections = ['20.0.0.1 25', '2a00:1:2::1 25', '64:ff9b::1400:1 25', '192.168.1.1 25'];
  assert.deepEqual(allowed({ 'weir.egress-deny': 'internet' }, connections), ['192.168.1.1 25']);
});

test('a site is the /48 around each global prefix, or a larger one, but no half of a default route', () => {
  assert.deepEqual(
    siteOf(['2a00:1:2:3::1', '2a00:1:2:4::/64', '2a01:100::/32', '2000::/4', '::/0', 'fd00::1', '20.0.0.1']),
    ['2a00:1:2::/48', '2a01:100::/32'],
  );
});

test('an entry for ping allows no connection, also not to the checked ports of a name', () => {
  const connections = [
    'a.test ping',
    'a.test 443 a.test',
    'a.test 22',
    '20.0.0.1 ping',
    '20.0.0.1 22',
    '20.0.0.2 ping',
  ];
  assert.deepEqual(allowed({ 'weir.egress': 'a.test/icmp, 20.0.0.1/icmp' }, connections), [
    'a.test ping',
    '20.0.0.1 ping',
  ]);
  assert.deepEqual(exampleOfItem('[2a00::1]/icmp').port, { port: 128, protocol: 'ICMPv6' });
});

test('a denied ping closes no port, also not that of a service', () => {
  const rules = new DeclaredRules({ mode: 'on', optionsOf: () => ({}) }).of(
    denyLabels({ 'weir.egress-deny': 'db/icmp' }),
  );
  assert.deepEqual(
    rules.flatMap(({ egressDeny = [] }) => egressDeny.map(Object.keys)),
    [['toEndpoints', 'icmps']],
  );
});

test('any-name turns off the check of the SNI for its own name only', () => {
  const connections = ['a.test 443 x.test', 'b.test 443 x.test', 'b.test 443 b.test', 'a.test 22'];
  assert.deepEqual(allowed({ 'weir.egress': 'a.test:443/tcp any-name, b.test:443' }, connections), [
    'a.test 443 x.test',
    'b.test 443 b.test',
  ]);
});

test('a label is refused if one of these words would have no effect there, or too much', () => {
  for (const [key, value, message] of [
    ['egress', 'hidden:80', /in ingress only/],
    ['ingress', 'hidden:80 GET /a', /takes only ports/],
    ['egress', 'broadcast:80/tcp', /only ports of UDP/],
    ['egress', 'broadcast/icmp', /only ports of UDP/],
    ['egress', 'none/icmp', /has no ports/],
    ['egress', 'db:443 any-name', /only a DNS name/],
    ['egress', 'a.test any-name', /without a port/],
    ['egress', 'Internet', /lower case/],
    ['egress-deny', 'hidden', /in ingress only/],
    ['egress-deny', 'a.test:443 any-name', /cannot be denied/],
    ['egress-deny', 'a.test/icmp', /no name in it/],
  ] as const)
    assert.throws(() => checkPolicyLabels({ [`weir.${key}`]: value }), { message }, value);
});

test('a policy file has the same entities, with the same limits', () => {
  const parse = (rule: object): unknown =>
    parsePolicy(JSON.stringify([{ endpointSelector: {}, ...rule }]), 'f');
  const rule = {
    ingress: [{ fromEntities: ['hidden', 'broadcast'] }],
    egress: [{ toEntities: ['internet'] }],
  };
  assert.deepEqual(parse(rule), [{ endpointSelector: {}, ...rule }]);
  assert.throws(() => parse({ egress: [{ toEntities: ['hidden'] }] }), /in ingress only/);
  const authentication = { mode: 'required' };
  assert.throws(() => parse({ ingress: [{ fromEntities: ['hidden'], authentication }] }), /takes only ports/);
});

test('the host firewall takes ping, and refuses the entities that it cannot tell apart', () => {
  const { ingress = [] } = parseFirewallRule('10.0.0.0/8/icmp, @office/icmp', 'one').rule;
  assert.deepEqual(ingress.map(Object.keys), [
    ['fromCIDR', 'icmps'],
    ['fromSets', 'icmps'],
  ]);
  for (const entity of ['internet', 'hidden', 'broadcast']) {
    assert.throws(() => parseFirewallRule(`${entity}:53`, 'one'), /host firewall has no peer/);
    for (const key of ['ingress', 'ingressDeny']) {
      const text = JSON.stringify([{ nodeSelector: {}, [key]: [{ fromEntities: [entity] }] }]);
      assert.throws(() => parsePolicy(text, 'f'), /host firewall has no peer/);
    }
  }
});
