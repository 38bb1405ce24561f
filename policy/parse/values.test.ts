/** The values of single fields: what each becomes, and where its limits are. */
import assert from 'node:assert/strict';
import test from 'node:test';
import { assertRefused } from './invalid-policy.test-support.ts';
import { parsePolicy } from './parse.ts';

const inRule = (fields: string): string => `{endpointSelector: {}, ingress: [{}], ${fields}}`;
const inItem = (fields: string): string => `{endpointSelector: {}, egress: [{${fields}}]}`;
const inSelector = (fields: string): string => inItem(`toEndpoints: [{${fields}}]`);
const onPort = (fields: string): string => inItem(`toPorts: [{ports: [{port: 80}], ${fields}}]`);
const inHttp = (fields: string): string => onPort(`rules: {http: [{${fields}}]}`);
const inKafka = (fields: string): string => onPort(`rules: {kafka: [{${fields}}]}`);
const itemOf = (text: string) => parsePolicy(text, 'f')[0]?.egress?.[0];
const rulesOf = (text: string) => itemOf(text)?.toPorts?.[0]?.rules;
const times = (count: number, text: string): string => Array.from({ length: count }, () => text).join();

function assertParsed(cases: Record<string, unknown>, parse: (text: string) => unknown): void {
  assert.deepEqual(Object.fromEntries(Object.keys(cases).map((text) => [text, parse(text)])), cases);
}

test('a Kafka rule has canonical names, and no empty fields', () => {
  assertParsed(
    {
      'role: Produce, topic: a.b, apiKey: ""': { role: 'produce', topic: 'a.b' },
      'apiKey: LIST_OFFSETS, role: "", topic: "", clientID: "", apiVersion: ""': { apiKey: 'listoffsets' },
      'apiKey: 1, apiVersion: "007", clientID: 5': { apiKey: 'fetch', apiVersion: '7', clientID: '5' },
      'apiVersion: 32767': { apiVersion: '32767' },
    },
    (text) => rulesOf(inKafka(text))?.kafka?.[0],
  );
  assertRefused(
    {
      'apiKey: 999': 'is not a request of Kafka; write a name such as produce',
      'apiVersion: 32768': 'is not a version of a request',
      'apiVersion: 1.5': 'is not a version of a request',
      'clientID: "a\\nb"': 'is not a client ID',
      [`clientID: ${'a'.repeat(256)}`]: 'is not a client ID',
    },
    inKafka,
  );
});

test('an HTTP rule has its headers as text or as matches, and no empty fields', () => {
  const secret = { name: 's' };
  assertParsed(
    {
      'method: "", path: "", host: "", headers: [], headerMatches: []': {},
      'method: GET, path: /a, host: 1': { method: 'GET', path: '/a', host: '1' },
      'headers: [" A ", "B: b\\tc", {C: 1}]': { headers: ['A', 'B: b\tc', 'C: 1'] },
      'headerMatches: [{name: A, value: " "}, {name: B, regex: "", mismatch: log}]': {
        headerMatches: [{ name: 'A' }, { name: 'B', mismatch: 'LOG' }],
      },
      'headerMatches: [{name: A, value: a, mismatch: ADD}, {name: B, regex: b, mismatch: DELETE}]': {
        headerMatches: [
          { name: 'A', value: 'a', mismatch: 'ADD' },
          { name: 'B', regex: 'b', mismatch: 'DELETE' },
        ],
      },
      'headerMatches: [{name: A, secret: {name: s}, mismatch: REPLACE}]': {
        headerMatches: [{ name: 'A', secret, mismatch: 'REPLACE' }],
      },
    },
    (text) => rulesOf(inHttp(text))?.http?.[0],
  );
});

test('an HTTP rule is refused for a header that the proxy cannot check or change', () => {
  assertRefused(
    {
      'headers: [{A: a, B: b}]': 'is an object; write "Name: value" in quotes',
      'headers: [{name: A}]': 'is an object; write "Name: value" in quotes',
      [`headers: ["A: ${'a'.repeat(1025)}"]`]: 'is not a valid value of a header',
      [`headers: [${times(9, 'A')}], headerMatches: [${times(8, '{name: A}')}]`]: 'has more than 16 headers',
      [`headers: [${times(2, `"A: ${'-'.repeat(1000)}"`)}]`]: 'is too large',
      'path: "a{800}", host: "a{800}"': 'is too large',
      'headerMatches: [{value: a}]': 'has no name',
      'headerMatches: [{name: "a b"}]': '"a b" is not the name of a header',
      'headerMatches: [{name: A, value: "a\\0b"}]': 'is not a valid value of a header',
      'headerMatches: [{name: Host, value: a, mismatch: ADD}]': 'cannot change Host, which names the server',
      'headerMatches: [{name: TE, value: a, mismatch: ADD}]': 'cannot change TE, which frames the request',
    },
    inHttp,
  );
});

test('a port has one kind of rules, and DNS rules only port 53 of egress', () => {
  const [http, kafka, tls] = ['rules: {http: [{}]}', 'rules: {kafka: [{}]}', 'serverNames: [a.io]'];
  const both = (a: string, b: string, port = 80): string =>
    inItem(`toPorts: [{ports: [{port: 80}], ${a}}, {ports: [{port: ${port}}], ${b}}]`);
  const dns = (ports: string): string => `toPorts: [{ports: [${ports}], rules: {dns: [{matchName: a.io}]}}]`;
  const toDns = (names: string): string => `toEndpoints: [{matchLabels: {k8s-app: kube-dns}}${names}], `;
  assertRefused({
    [both(http, kafka)]: 'different kinds of rules',
    [both(http, tls)]: 'different kinds of rules',
    [both(kafka, tls)]: 'different kinds of rules',
    [onPort('rules: {}')]: 'has no dns, http or kafka',
    [onPort(`${kafka}, ${tls}`)]: 'serverNames: cannot be combined with Kafka rules',
    [onPort(`${kafka}, originatingTLS: {secret: {name: s}}`)]:
      'originatingTLS: cannot be combined with Kafka',
    [inItem(`toPorts: [{ports: [{port: 53}], rules: {dns: []}, ${tls}}]`)]:
      'cannot be combined with DNS rules',
    [inItem(dns('{port: 53}, {port: 54}'))]: 'DNS rules need port 53',
    [inItem(dns('{port: 53, endPort: 54}'))]: 'DNS rules need port 53',
    [inItem(dns('{port: http}'))]: 'DNS rules need port 53',
    [inItem(toDns(', {matchLabels: {app: a}}') + dns('{port: 5353}'))]: 'DNS rules need port 53',
    [`{endpointSelector: {}, ingress: [{${dns('{port: 53}')}}]}`]: 'DNS rules apply to egress only',
    [inItem(`toFQDNs: [{matchName: a.io}], toPorts: [{ports: [{port: 443}, {port: 80}], ${http}, ${tls}}]`)]:
      'needs a certificate',
  });
  for (const text of [both(http, kafka, 79), both(kafka, tls, 81), inItem(toDns('') + dns('{port: 5353}'))])
    assert.equal(parsePolicy(text, 'f').length, 1);
});

test('a list of requests has at most 2,000 items', () => {
  const list = (count: number): string =>
    `{"endpointSelector":{},"egress":[{"toPorts":[{"ports":[{"port":80}],"rules":{"kafka":[${times(count, '{}')}]}}]}]}`;
  assert.equal(rulesOf(list(2000))?.kafka?.length, 2000);
  assert.throws(() => parsePolicy(list(2001), 'f'), /has more than 2000 entries/);
});

test('a port is a number or a service, and endPort 0 is no range', () => {
  assertParsed(
    {
      'port: 65535, protocol: ""': { port: '65535', protocol: 'ANY' },
      'port: dns-tcp, protocol: tcp': { port: '53', protocol: 'TCP' },
      'port: HTTP, endPort: 0': { port: 'http', protocol: 'ANY' },
      'port: 80, endPort: 80': { port: '80', endPort: 80, protocol: 'ANY' },
    },
    (text) => itemOf(inItem(`toPorts: [{ports: [{${text}}]}]`))?.toPorts?.[0]?.ports[0],
  );
  assertRefused(
    {
      'port: 80, endPort: 65536': '"65536" is not a valid port',
      'port: 80, endPort: https': '"https" is not a valid port',
      'port: qqqqqqqq': 'is not a known service name; write the number',
      'port: 80/tcp': 'write the protocol separately',
    },
    (text) => inItem(`toPorts: [{ports: [{${text}}]}]`),
  );
});

test('a peer is refused if it is incomplete or cannot match', () => {
  const dnsService = (name: string, namespace: string): string =>
    `{k8sService: {serviceName: ${name}, namespace: ${namespace}}}`;
  assertRefused(
    {
      'toFQDNs: [{}]': 'needs either matchName or matchPattern',
      'toFQDNs: [{matchName: a.io, matchPattern: b.io}]': 'needs either matchName or matchPattern',
      'toFQDNs: [{matchName: "*.a.io"}]': 'patterns need matchPattern',
      'toFQDNs: [{matchPattern: a..io}]': 'is not a DNS name',
      'toFQDNs: [{matchName: "a.io:443"}]': 'write the port in toPorts',
      [`toFQDNs: [{matchName: ${'a.'.repeat(126)}io}]`]: 'a..." is not a DNS name',
      'toCIDRSet: [{except: []}]': 'has no cidr',
      'toCIDRSet: [{cidr: 10.0.0.0/8, except: [10.0.0.1]}]': 'has no prefix length',
      'toServices: []': 'services are not supported yet',
      'toServices: [kube-dns]': 'services are not supported yet',
      'toServices: [{k8sServiceSelector: {}}]': 'services are not supported yet',
      [`toServices: [${dnsService('kube-dns', 'shop')}]`]: 'services are not supported yet',
      [`toServices: [${dnsService('coredns', 'kube-system')}, ${dnsService('db', 'kube-system')}]`]:
        'services are not supported yet',
      'icmps: [{fields: [{type: qqqqqqqq}]}]': 'write a number from 0 to 255',
    },
    inItem,
  );
});

test('a selector is refused for a key or value that no container can have', () => {
  assertRefused(
    {
      'matchExpressions: [{operator: Exists}]': 'has no key',
      'matchExpressions: [{key: a}]': 'has no operator',
      'matchExpressions: [{key: a, operator: NotIn}]': 'has no values for NotIn',
      'matchExpressions: [{key: "", operator: Exists}]': 'is not a valid label key',
      'matchLabels: {"a=b": c}': 'is not a valid label key',
      'matchLabels: {"k8s:": c}': 'is not a valid label key',
      'matchLabels: {-a/b: c}': 'is not a valid label key',
      'matchLabels: {a/-b: c}': 'is not a valid label key',
      'matchLabels: {"weir:clustr": c}': 'did you mean "weir:cluster"?',
      'matchLabels: {"weir:network": -a}': 'is not a valid network name',
      'matchLabels: {app: shop/db}': 'is not a valid label value',
      'matchLabels: {"weir:name": "a b"}': 'is not a valid label value',
      'matchLabels: {network: a-}': 'is not a valid label value',
      'matchLabels: {"weir:cluster": a-}': 'is not a valid label value',
    },
    inSelector,
  );
  const matchLabels = { 'weir:name': 'shop/db-0', 'weir:network': 'a-', 'a.io/b': '', 'reserved:init': '' };
  assert.deepEqual(itemOf(inSelector(`matchLabels: ${JSON.stringify(matchLabels)}`)), {
    toEndpoints: [{ matchLabels }],
  });
});

test('the labels of a rule are texts or objects, and its other fields stay as they are', () => {
  const labels = 'labels: [a=b, {key: c}, {key: d, value: e, source: k8s}]';
  assert.deepEqual(
    parsePolicy(inRule(`${labels}, enableDefaultDeny: {egress: true}, log: {value: x}`), 'f'),
    [
      {
        labels: ['k8s:d=e', 'unspec:a=b', 'unspec:c'],
        endpointSelector: {},
        ingress: [{}],
        enableDefaultDeny: { egress: true },
        log: { value: 'x' },
      },
    ],
  );
  assertRefused(
    {
      'labels: [{value: a}]': 'has no key',
      'labels: [{key: a=b}]': 'contains "="',
      'labels: ["a=b\\u0007"]': 'is not a valid label',
    },
    inRule,
  );
});

test('a deny rule is refused for names and requests, also behind a plain port', () => {
  const second = (rule: string): string => `toPorts: [{ports: [{port: 1}]}, {ports: [{port: 53}], ${rule}}]`;
  assertRefused(
    {
      'toFQDNs: [{matchName: a.io}]': 'has toFQDNs in a deny rule',
      [second('rules: {dns: []}')]: 'has DNS rules in a deny rule',
      [second('rules: {kafka: [{}]}')]: 'has rules on requests in a deny rule',
    },
    (text) => inRule(`egressDeny: [{${text}}]`),
  );
});

test('only the ingress of a rule for hosts can name sets', () => {
  assert.deepEqual(parsePolicy('{nodeSelector: {}, ingress: [{fromSets: [de]}]}', 'f'), [
    { nodeSelector: {}, ingress: [{ fromSets: ['de'] }] },
  ]);
  assertRefused({
    '{nodeSelector: {}, ingress: [{fromSets: ["a b"]}]}': 'is not the name of a set',
    '{nodeSelector: {}, ingressDeny: [{fromSets: [de]}]}':
      'is possible only in ingress of a rule with a node',
    '{endpointSelector: {}, ingress: [{fromSets: [de]}]}':
      'is possible only in ingress of a rule with a node',
    '{nodeSelector: {matchLabels: {"a:b c": d}}, ingress: [{}]}': 'is not a valid label key',
    '{nodeSelector: {}, ingress: [all]}': 'is a string; write an object',
  });
});

test('a value of the wrong type is refused with what it is', () => {
  assertRefused(
    {
      'description: ': 'is empty (null); write a value',
      'description: 0x10': 'is a number; write a string, "0x10"',
      'description: []': 'is a list; write a single value',
      'description: {a: b}': 'is an object; write a single value',
      'description: !reset a': 'has the tag !reset',
      'log: !override {value: a}': 'has the tag !override',
      'log: {[a]: b}': 'has a key that is not a string',
      'log: {{ a }}': 'is a template',
      'log: {1: b}': '$.log["1"]: is an unknown field',
      'log: {"<<": {value: a}}': '$.log["<<"]: is an unknown field',
      'log: {<<: {value: a}, <<: {value: b}}': 'has two merge keys',
      'log: {<<: [{value: a}, b]}': '<< takes an object or a list of objects',
    },
    inRule,
  );
});

test('a syntax error gets the hint for its cause', () => {
  assertRefused({
    'a:\n\tb: c': 'indent with spaces',
    '// rules: a: b': 'start comments with #',
    'a: b: c': 'write JSON or YAML',
  });
});

test('an alias means the latest anchor of its name, and own keys win over merged ones', () => {
  const text = `
    - endpointSelector: &s { matchLabels: &l { a: one } }
      ingress: [{ fromEndpoints: [&s { matchLabels: &m { a: two, b: two } }, *s] }]
    - endpointSelector: { matchLabels: { <<: [*l, *m], b: own } }
      ingress: &i [&i {}]
      egress: [*i]`;
  const two = { matchLabels: { a: 'two', b: 'two' } };
  assert.deepEqual(parsePolicy(text, 'f'), [
    { endpointSelector: { matchLabels: { a: 'one' } }, ingress: [{ fromEndpoints: [two, two] }] },
    { endpointSelector: { matchLabels: { a: 'one', b: 'own' } }, ingress: [{}], egress: [{}] },
  ]);
});

test('rules or labels that would be ignored are refused, also if they look like accepted ones', () => {
  const namespaceSelector = '{namespaceSelector: {matchLabels: {name: shop}}}';
  assertRefused({
    '{services: {a: {x-weir-a: &a {}, b: *a}}}': 'is not allowed here',
    '{x-weir-a: &a {}, b: &b {}, c: *b}': 'is not allowed here',
    '{services: [{x-weir-policy: []}]}': 'is not allowed here',
    [inRule('cluster: a')]: '$.cluster: is an unknown field',
    [`{apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, metadata: {name: a},
      spec: {podSelector: {}, egress: [{to: [${namespaceSelector}]}]}}`]: 'is a namespace label',
  });
});

test('a tag of YAML is accepted, and so is disabled authentication in an empty item', () => {
  assert.equal(parsePolicy(inRule('description: !!str 1'), 'f')[0]?.description, '1');
  assert.deepEqual(itemOf(inItem('authentication: {mode: disabled}')), {});
});
