/** Single items of `weir.egress`: what they select, and what is said about wrong and doubtful ones. */
import assert from 'node:assert/strict';
import test from 'node:test';
import {
  checkPolicyLabels,
  checkPolicyTexts,
  checkRestriction,
  doubtsAbout,
  ruleOfTexts,
} from './declared-rules.ts';
import { isFirewallRule, parseFirewallRule } from './firewall-rule.ts';
import { respellItem } from './item-spelling.ts';
import { isPeerName, parseItem } from './peer-text.ts';
import { Presets, presetsIn } from './presets.ts';
import { assertRefusals, refusalOf } from './refusal.test-support.ts';
import { mistakesIn } from './rule-mistake.ts';
import { labelledSecrets } from './secret-label.ts';

const checkEgress = (egress: string): void => checkPolicyTexts({ egress }, 'label');

test('GET and HEAD to * have no body, unlike other methods and other names', () => {
  const items = ['*:443 GET', '*:443 HEAD|GET /a', '*:443 GET|POST', '*:443 /a', '*.io:443 GET'];
  assert.deepEqual(
    items.filter((item) => parseItem(item).toPorts?.[0]?.rules?.http?.[0]?.body === 'none'),
    items.slice(0, 2),
  );
  assert.deepEqual(parseItem('*'), { name: { matchPattern: '**.**' } });
});

test('labels of pods, a network and a cluster can be joined by plus signs', () => {
  const matchLabels = { 'k8s:a': '1', 'k8s:b': '2' };
  assert.deepEqual(parseItem('k8s:a=1+k8s:b=2'), { endpoints: [{ matchLabels }] });
  assert.deepEqual(parseItem('weir:network=n+weir:cluster=us+k8s:a=1+k8s:b=2'), {
    endpoints: [{ matchLabels: { ...matchLabels, 'weir:cluster': 'us', 'weir:network': 'n' } }],
  });
  assert.deepEqual(parseItem('weir:cluster=*'), {
    endpoints: [{ matchLabels: {}, matchExpressions: [{ key: 'weir:cluster', operator: 'Exists' }] }],
  });
  assert.deepEqual(parseItem('weir:cluster=us+db').endpoints, parseItem('db@us').orInCluster);
});

test('an item is refused with its cause and the right form', () => {
  assertRefusals(checkEgress, {
    'k8s:a=1+k8s:a=2': 'k8s:a is there twice',
    'weir:cluster=us+a!': '"a!" is not a container',
    'weir:cluster=us+weir:cluster=eu': 'the cluster is there twice',
    'weir:cluster=us+db@*': 'the cluster is there twice',
    'weir:cluster=u!s': 'is not the name of a cluster',
    'a=b+weir:cluster=us': 'the cluster must come first',
    'db.us.weir': 'if us is a cluster, write db@us)',
    'db.weir': 'a Compose service, or key=value, or the address of a fixed backend)',
    '[10.0.0.x]': 'has quotes or brackets',
    '8000-8100/tcp': 'as in world:8000-8100/tcp',
    'db:80 GET, 81, 82':
      'entry 2 "81": is a port without a peer (write the peer before each port, as in db:81)',
    'a=b #c': 'has a comment',
    'ftp://a.io': 'is a URL (write a.io:PORT)',
    'web:80/udp GET': 'rules on requests need TCP',
    'a.io:443 produce': 'port 443 of a DNS name has TLS',
    'k:9092 produce a b': '"b" is not expected here',
    'k:9092 produce a*': '"a*" is not a topic',
    'web:80 GET db:5432': 'a comma is missing',
    'web:80 GET /a /b': '"/b" is not expected here',
    'web:80 GET|FETCH': '"GET|FETCH" is not expected here',
    'web:80 query': '',
    'web:80 GET /a query': '"query" needs POST and a path',
    'web:80 POST query': '"query" needs POST and a path',
    'web:80 GET /(a': 'the pattern "/(a" has ( without )',
    'web:80 GET|POST /a{1000}b{495}': 'the pattern is too large',
    '@npm.x': 'is not a preset',
    '@': 'is not a preset',
    'a.io:9092 produce, k:443 produce, host.docker.internal, None': '',
  });
  assertRefusals((ingress) => checkPolicyTexts({ ingress }, 'option'), {
    'a.io': 'option weir.ingress, entry 1 "a.io": a DNS name is possible in weir.egress only',
    '*': '"*" stands for public sites',
  });
});

test('a text has no corrected item if its meaning is not clear', () => {
  for (const text of [
    'GET a.io POST /x',
    'a.io/x /y',
    'a.io:443 GET https://b.io/x',
    'a.io:443 GET word',
    'a.io:443 x/y',
    'https://a.io:99999/x',
    'a.io:443 GET /x',
    'a.io:80/tcp',
    `https://a.io/${'a'.repeat(1000)}`,
  ])
    assert.equal(respellItem(text), undefined, text);
});

test('a valid item that cannot mean what it says has a line, and a correct one none', () => {
  assert.deepEqual(
    mistakesIn('a.io:443 GET, POST, role=db+weir:network=back:80, weir:cluster=us+weir:network=n, db'),
    [
      '"POST": it is read as the name of a container (write HOST:443 GET|POST in one entry)',
      '"role=db+weir:network=back:80": the network must come first (write weir:network=back+role=db:80)',
    ],
  );
  assert.deepEqual(mistakesIn('world:443-444 GET, web:80 GET'), []);
});

test('an item that may mean something else gets a warning', () => {
  const doubts = doubtsAbout({
    'weir.ingress': 'external:80, internet:80, db',
    'weir.egress': 'PUT, role=a*, role=a, weir:cluster=*',
  });
  assert.deepEqual(
    doubts.map((doubt) => doubt.replace(/;.*/, '')),
    [
      'label weir.ingress: "external" means a service or container with this name',
      'label weir.egress: "PUT" means a service or container with this name',
      'label weir.egress: "a*" is read as one exact label value',
    ],
  );
});

test('only a text that a label reads as exactly this DNS name is the name of a peer', () => {
  const texts = ['a.io', 'A.io', '*.a.io', 'db', '10.0.0.1', 'a.io:80', 'a b'];
  assert.deepEqual(texts.filter(isPeerName), ['a.io']);
});

test('the world and a port of all peers also allow DNS, and all peers need no item for it', () => {
  const items = (egress: string): number | undefined => ruleOfTexts({}, { egress }).egress?.length;
  assert.deepEqual(['db, world', 'all:80', 'all', 'host:80', 'a.io'].map(items), [3, 2, 1, 1, 2]);
  assert.deepEqual(ruleOfTexts({ a: 'b' }, { ingress: 'host' }), {
    endpointSelector: { matchLabels: { a: 'b' } },
    ingress: [{ fromEntities: ['host'] }],
  });
});

test('a key with further words is refused only if its value looks like a rule', () => {
  const isRefused = (value: string): boolean =>
    refusalOf(() => checkPolicyLabels({ 'com.example.weir.egress': value })) !== '';
  const values = ['@npm', 'db, none', '10.0.0.1', 'db:80', 'yes', 'a b'];
  assert.deepEqual(values.filter(isRefused), values.slice(0, 4));
});

test('a list that only restricts is refused if it is not valid, or too large with its presets', () => {
  const text = Array.from({ length: 10 }, (_, at) => `11.0.0.${at}:2-65534`).join('\n');
  const presets = new Presets([{ name: 'large', path: 'large', text }]);
  assertRefusals((list) => checkRestriction('egress', list, 'label', presets), {
    '@large': 'label weir.egress has too many peers and ports',
    '@larg': 'preset @larg is unknown',
    '11.0.0.1:2-65534': '',
  });
  assert.deepEqual(
    presets.list().map(({ name, source, items }) => [name, source, items.length]),
    [['large', 'built-in', 10]],
  );
});

test('a set of the firewall can have ports, and only its own rule is that of the firewall', () => {
  const { rule } = parseFirewallRule('@de, @cdn:443/tcp', undefined);
  assert.deepEqual(rule.ingress, [
    { fromSets: ['de'] },
    { fromSets: ['cdn'], toPorts: [{ ports: [{ port: '443', protocol: 'TCP' }] }] },
  ]);
  assert.deepEqual(
    [rule, { labels: ['unspec:a', ...(rule.labels ?? [])] }, { labels: ['unspec:a'] }, {}].map(
      isFirewallRule,
    ),
    [true, true, false, false],
  );
});

test('the secrets of a label are its valid names, each once', () => {
  assert.deepEqual(labelledSecrets({ 'weir.secrets': 'a, shop/b, a, c d, -e' }), ['a', 'shop/b']);
});

test('only an item that starts with @ is a preset', () => {
  assert.deepEqual(presetsIn('a.io, @npm, db@shop'), ['npm']);
});

test('a URL is respelled with its method before or after it, and with the port of its scheme', () => {
  assert.deepEqual(
    ['GET https://a.io/x', 'https://a.io GET', 'http://a.io/x'].map((text) => respellItem(text)),
    ['a.io:443 GET /x', 'a.io:443 GET', 'a.io:80 /x'],
  );
});
