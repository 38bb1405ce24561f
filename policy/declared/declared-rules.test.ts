import assert from 'node:assert/strict';
import { test } from 'node:test';
import { describeError } from '../../base/core/index.ts';
import { checkPolicyTexts, DeclaredRules, imageRuleLabels } from './declared-rules.ts';
import { isDeclared } from './origin.ts';

const BOTH = (port: string, endPort?: number) =>
  ['TCP', 'UDP'].map((protocol) => ({ port, ...(endPort !== undefined && { endPort }), protocol }));
const NAMED = (name: string) =>
  ['container:com.docker.compose.service', 'container:com.docker.swarm.service.name', 'weir:name'].map(
    (key) => ({ matchLabels: { [key]: name } }),
  );

const ITEMS = [
  ['world', { toEntities: ['world'] }],
  ['db', { toEndpoints: NAMED('db') }],
  ['db:5432', { toEndpoints: NAMED('db'), toPorts: [{ ports: BOTH('5432') }] }],
  [
    'db:8000-8100/tcp',
    { toEndpoints: NAMED('db'), toPorts: [{ ports: [{ port: '8000', endPort: 8100, protocol: 'TCP' }] }] },
  ],
  ['db/udp', { toEndpoints: NAMED('db'), toPorts: [{ ports: [{ port: '0', protocol: 'UDP' }] }] }],
  ['role=api:80', { toEndpoints: [{ matchLabels: { role: 'api' } }], toPorts: [{ ports: BOTH('80') }] }],
  ['weir:network=back', { toEndpoints: [{ matchLabels: { 'weir:network': 'back' } }] }],
  ['10.0.0.0/8:443', { toCIDR: ['10.0.0.0/8'], toPorts: [{ ports: BOTH('443') }] }],
  ['192.0.2.1', { toCIDR: ['192.0.2.1/32'] }],
  ['[fd00::]/8', { toCIDR: ['fd00::/8'] }],
  ['[fd00::]/8:53/udp', { toCIDR: ['fd00::/8'], toPorts: [{ ports: [{ port: '53', protocol: 'UDP' }] }] }],
  ['[fd00::/8]:53/udp', { toCIDR: ['fd00::/8'], toPorts: [{ ports: [{ port: '53', protocol: 'UDP' }] }] }],
  ['[fd00::1]', { toCIDR: ['fd00::1/128'] }],
  ['host.docker.internal', { toEntities: ['host'] }],
  ['none', { toEntities: ['none'] }],
] as const;

function egressOf(text: string): unknown {
  const declared = new DeclaredRules({ mode: 'on', optionsOf: () => ({}) });
  return declared.of([`container:weir.egress=${text}`])[0]?.egress?.[0];
}

for (const [text, item] of ITEMS)
  test(`weir.egress=${text} selects the right peers and ports`, () => assert.deepEqual(egressOf(text), item));

test('a label becomes a rule for the containers with this label', () => {
  const declared = new DeclaredRules({ mode: 'on', optionsOf: () => ({}) });
  const labels = ['container:app=db', 'container:weir.ingress=web:80, world', 'weir:network=shop'];
  const [rule, ...others] = declared.of(labels);
  assert.deepEqual(others, []);
  assert.deepEqual(rule, {
    labels: ['weir:from=weir.ingress=web:80, world'],
    endpointSelector: { matchLabels: { 'container:weir.ingress': 'web:80, world' } },
    ingress: [{ fromEndpoints: NAMED('web'), toPorts: [{ ports: BOTH('80') }] }, { fromEntities: ['world'] }],
  });
  assert.ok(isDeclared(rule));
  assert.equal(declared.of(labels)[0], rule, 'the same object each time');
});

test('a DNS name also allows the queries that it needs, and a container with that name', () => {
  const declared = new DeclaredRules({ mode: 'on', optionsOf: () => ({}) });
  const [rule] = declared.of(['container:weir.egress=API.example.com:443/tcp, *.pypi.org, db:80/tcp']);
  const dns = [{ matchName: 'api.example.com' }, { matchPattern: '*.pypi.org' }];
  const ports = ['UDP', 'TCP'].map((protocol) => ({ port: '53', protocol }));
  assert.deepEqual(rule?.egress?.[0]?.toFQDNs, [dns[0]]);
  assert.deepEqual(rule?.egress?.[1], { toFQDNs: [dns[1]] });
  assert.deepEqual(rule?.egress?.slice(3), [
    { toPorts: [{ ports, rules: { dns } }] },
    {
      toEndpoints: [{ matchLabels: { 'weir:name': 'api.example.com' } }],
      toPorts: rule?.egress?.[0]?.toPorts,
    },
  ]);
  assert.throws(
    () => checkPolicyTexts({ ingress: 'api.example.com' }, 'label'),
    /possible in weir.egress only/,
  );
});

test('rules of a network restrict all its containers, also without policy labels', () => {
  const optionsOf = (network: string) => (network === 'sandbox' ? { egress: 'none' } : {});
  const declared = new DeclaredRules({ mode: 'off', optionsOf });
  assert.deepEqual(
    declared.of(['container:weir.egress=world', 'weir:network=sandbox', 'weir:network=shop']),
    [
      {
        labels: ['weir:from=network sandbox weir.egress=none'],
        endpointSelector: { matchLabels: { 'weir:network': 'sandbox' } },
        egress: [{ toEntities: ['none'] }],
        layer: 'network sandbox',
      },
    ],
  );
});

test('with --policy-labels narrow, labels only restrict', () => {
  const declared = new DeclaredRules({ mode: 'narrow', optionsOf: () => ({}) });
  assert.equal(declared.of(['container:weir.egress=world'])[0]?.layer, 'container');
});

test('a label that the image has too only restricts, because an image must not allow its own connections', () => {
  const declared = new DeclaredRules({ mode: 'on', optionsOf: () => ({}) });
  const [rule] = declared.of(imageRuleLabels({ ingress: 'all' }));
  assert.deepEqual(rule?.endpointSelector, { matchLabels: { 'weir:image-ingress': 'all' } });
  assert.deepEqual([rule?.ingress, rule?.layer], [[{ fromEntities: ['all'] }], 'labels']);
});

test('a label that is not valid denies its direction', () => {
  assert.deepEqual(egressOf('db:x'), { toEntities: ['none'] });
});

test('a list can have one peer a line, comment lines and further commas', () => {
  const declared = new DeclaredRules({ mode: 'on', optionsOf: () => ({}) });
  const egress = (text: string): unknown => declared.of([`container:weir.egress=${text}`])[0]?.egress;
  for (const text of ['db:1, web:2,', 'db:1\nweb:2\n', 'db:1,\r\n web:2', '# a, b\n- db:1\n\n- web:2']) {
    checkPolicyTexts({ egress: text }, 'label');
    assert.deepEqual(egress(text), egress('db:1, web:2'), text);
  }
});

test('an item that only new containers may not have leaves the other items in force', () => {
  assert.deepEqual(egressOf('host, World:443, role=db role=cache'), { toEntities: ['host'] });
});

for (const [text, message] of [
  [
    'db:5432, web:99999',
    'label weir.egress, entry 2 "web:99999": "99999" is not a port (write a number from 1 to 65535, or a range such as 8000-8100)',
  ],
  ['web:80-79', /"80-79" is not a port/],
  ['web:http', /"http" is not a port/],
  ['web:80/gre', /"gre" is not a protocol \(use tcp, udp, sctp, icmp\)/],
  ['web:80/icmp', /ICMP has no ports \(write web\/icmp\)/],
  ['', /entry 1 "": is empty \(write PEER:PORT, or none to deny everything\)/],
  [' ,\n', /entry 1 "": is empty/],
  ['World:443', /"world" must be in lower case \(write world:443, or weir:name=World:443 for a container/],
  ['role=db role=cache', /a comma is missing/],
  ['role=db;role=cache', /has a semicolon/],
  ['role==db', /write role=db/],
  ['"role=db"', /has quotes/],
  ['[db:80, web:80]', /has quotes or brackets/],
  ['db:80; web:80', /has a semicolon/],
  ['https://api.test/v1', /is a URL \(write api\.test:443 \/v1\)/],
  ['postgres://user@db:5432/shop', /is a URL \(write db:5432\)/],
  ['app.example.io/name=db:0', /"0" is not a port/],
  ['api.test/v1', /has a path/],
  ['api.test:80,443', /entry 2 "443": is a port without a peer \(.* api\.test:443\)/],
  ['db:80, 8000-8100', /is a port without a peer \(.* db:8000-8100\)/],
  ['${OFFICE}:22', /contains a variable/],
  [':80', /the peer is missing/],
  ['fd00::1', /an IPv6 address needs brackets \(write \[fd00::1\] or \[fd00::1\]:443\)/],
  ['300.0.0.1', /"300\.0\.0\.1" is not an address/],
  ['role=db:80 api.example:80', /a comma is missing/],
  ['role!=db', /"!=" is not supported/],
  ['192.168.1.*:80', /is not an address/],
  ['192.168.1.10-192.168.1.12', /is not an address/],
  ['db:80/constructor', /is not a protocol/],
  ['we b', /"we b" is not a peer/],
  ['web.weir:80', /"web\.weir" is a service of weir, to which no rule applies \(write its containers: /],
  ['none:80', /"none" has no ports/],
  ['a b=c', /"a b=c" is not a valid label/],
] as const) {
  test(`refuses weir.egress=${text} with one line`, () => {
    assert.throws(
      () => checkPolicyTexts({ egress: text }, 'label'),
      (error) => {
        const line = describeError(error);
        if (typeof message === 'string') assert.equal(line, message);
        else assert.match(line, message);
        return true;
      },
    );
  });
}

test('a rule of an image that would need many policy entries denies its direction', () => {
  const declared = new DeclaredRules({ mode: 'on', optionsOf: () => ({}) });
  const list = (length: number, item: (at: number) => string): string =>
    Array.from({ length }, (_, at) => item(at)).join();
  const isNone = (label: string): boolean => declared.of([label])[0]?.egress?.[0]?.toEntities?.[0] === 'none';
  for (const text of [
    list(300, (at) => `peer${at}`),
    list(10, (at) => `11.0.0.${at}:2-65534`),
    `11.0.0.0/8:2-65534,${list(10, (at) => `11.0.0.${at}`)}`,
  ])
    assert.deepEqual(
      [isNone(`weir:image-egress=${text}`), isNone(`container:weir.egress=${text}`)],
      [true, false],
    );
  assert.equal(isNone(`weir:image-egress=${list(100, (at) => `n${at}.example:443`)}`), false);
});
