import assert from 'node:assert/strict';
import test from 'node:test';
import { compile } from '../resolve/compile.ts';
import { parsePolicy } from '../parse/parse.ts';
import { type RuleReport, reportRules } from './rule-report.ts';
import type { HostState, UsedIdentity } from './rule-warning.ts';

const GROUPS: Record<string, number> = { shop_front: 2, shop_back: 3, closed: 4 };

function identity(id: number, labels: string[], more: Partial<UsedIdentity> = {}): UsedIdentity {
  return { id, labels, endpoints: 1, internal: false, ...more };
}

const HOST: HostState = {
  identities: [
    identity(256, ['container:id=web', 'container:env=prod', 'weir:network=shop_front'], { endpoints: 3 }),
    identity(257, ['container:id=client', 'container:env=prod', 'weir:network=shop_front']),
    identity(258, ['container:id=inner', 'weir:network=closed'], { internal: true }),
  ],
  networks: Object.keys(GROUPS),
  containerRanges: ['10.210.0.0/16', 'fd00:1::/48'],
  hasOthers: false,
  context: { mode: 'default', groupOf: (network) => GROUPS[network] ?? 0 },
};

function reportsOn(text: string, host = HOST): RuleReport[] {
  const rules = parsePolicy(text, 'test');
  return reportRules(compile(rules), rules, host);
}

function warningsOn(text: string, host = HOST): string[] {
  return reportsOn(text, host).flatMap(({ warnings }) => warnings.map(({ message }) => message));
}

test('reports how many endpoints and identities each rule selects', () => {
  const text = `[{labels: [name=a], endpointSelector: {matchLabels: {env: prod}}, ingress: [{}]},
    {endpointSelector: {}, ingress: [{}]}]`;
  assert.deepEqual(reportsOn(text), [
    { rule: 1, labels: ['unspec:name=a'], selector: 'env=prod', endpoints: 4, identities: 2, warnings: [] },
    { rule: 2, labels: [], selector: 'every endpoint', endpoints: 5, identities: 3, warnings: [] },
  ]);
});

test('reports only imported rules, with their position in the whole policy', () => {
  const rules = parsePolicy(
    '[{endpointSelector: {}, ingress: [{}]}, {endpointSelector: {}, egress: [{}]}]',
    't',
  );
  const reports = reportRules(compile(rules), rules.slice(1), HOST);
  assert.deepEqual(
    reports.map(({ rule }) => rule),
    [2],
  );
});

const subject = (selector: string): string => `{endpointSelector: ${selector}, ingress: [{}]}`;
const peer = (item: string): string => `{endpointSelector: {matchLabels: {id: web}}, ingress: [${item}]}`;

const WARNINGS: { name: string; rule: string; says: string[] }[] = [
  {
    name: 'a misspelt label value of the endpoint selector',
    rule: subject('{matchLabels: {id: wep}}'),
    says: ['selects no endpoint', 'no container has label id=wep; did you mean "web"?'],
  },
  {
    name: 'a misspelt label key of the endpoint selector',
    rule: subject('{matchExpressions: [{key: "container:evn", operator: Exists}]}'),
    says: ['selects no endpoint', 'no container has label container:evn; did you mean "env"?'],
  },
  {
    name: 'labels that exist, but on different containers',
    rule: subject('{matchLabels: {id: inner, env: prod}}'),
    says: ['selects no endpoint'],
  },
  {
    name: 'a network name without the prefix that Compose adds',
    rule: subject('{matchLabels: {"weir:network": front}}'),
    says: ['selects no endpoint', 'network "front" does not exist; did you mean "shop_front"?'],
  },
  {
    name: 'a misspelt network name of a peer',
    rule: peer('{fromEndpoints: [{matchLabels: {"weir:network": shop-back}}]}'),
    says: ['network "shop-back" does not exist; did you mean "shop_back"?'],
  },
  {
    name: 'a peer label that no container has, without a suggestion',
    rule: peer('{fromEndpoints: [{matchLabels: {id: database}}]}'),
    says: ['no container has label id=database'],
  },
  {
    name: 'a misspelt value in NotIn',
    rule: peer('{fromEndpoints: [{matchExpressions: [{key: env, operator: NotIn, values: [prood]}]}]}'),
    says: ['no container has label env=prood; did you mean "prod"?'],
  },
  {
    name: 'nothing if no container has the label in DoesNotExist',
    rule: peer('{fromEndpoints: [{matchExpressions: [{key: quarantine, operator: DoesNotExist}]}]}'),
    says: [],
  },
  {
    name: 'a CIDR inside a container subnet',
    rule: peer('{fromCIDR: [10.210.3.4]}'),
    says: [
      '10.210.3.4/32 covers container addresses, but a CIDR never matches containers; select them by labels',
    ],
  },
  {
    name: 'a CIDR that contains a container subnet',
    rule: peer('{fromCIDRSet: [{cidr: 10.0.0.0/8}]}'),
    says: [
      '10.0.0.0/8 covers container addresses, but a CIDR never matches containers; select them by labels',
    ],
  },
  {
    name: 'nothing for a CIDR that excludes the container subnets',
    rule: peer('{fromCIDRSet: [{cidr: 10.0.0.0/8, except: [10.210.0.0/16]}]}'),
    says: [],
  },
  { name: 'nothing for an external CIDR', rule: peer('{fromCIDR: [192.0.2.0/24]}'), says: [] },
];

for (const { name, rule, says } of WARNINGS) {
  test(`warnings: ${name}`, () => assert.deepEqual(warningsOn(rule), says));
}

test('warns about ipBlock and namespace of a NetworkPolicy', () => {
  const text = `{apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, metadata: {name: a, namespace: front},
    spec: {podSelector: {}, ingress: [{from: [{ipBlock: {cidr: 10.210.0.0/16}}]}]}}`;
  assert.deepEqual(warningsOn(text), [
    'selects no endpoint',
    'network "front" does not exist; did you mean "shop_front"?',
    '10.210.0.0/16 covers container addresses, but a CIDR never matches containers; select them by labels',
  ]);
});

test('does not warn about labels if there are no containers', () => {
  const empty = { ...HOST, identities: [] };
  assert.deepEqual(warningsOn(peer('{fromEndpoints: [{matchLabels: {id: client}}]}'), empty), [
    'selects no endpoint',
  ]);
});

const HTTPS = 'toPorts: [{ports: [{port: 443, protocol: TCP}]}]';
const DNS = 'toPorts: [{ports: [{port: 53, protocol: UDP}]}]';
const egress = (items: string, id = 'web'): string =>
  `{endpointSelector: {matchLabels: {id: ${id}}}, egress: [${items}]}`;

const NAME = `{toFQDNs: [{matchName: api.example}], ${HTTPS}}`;
const KUBE_DNS = 'toEndpoints: [{matchLabels: {k8s-app: kube-dns, "weir:network": kube-system}}]';
const queries = (pattern: string): string =>
  `toPorts: [{ports: [{port: 53}], rules: {dns: [{matchPattern: "${pattern}"}]}}]`;

test('the DNS server of a Kubernetes cluster causes no warning about its labels', () => {
  assert.deepEqual(warningsOn(`[${egress(`${NAME}, {${KUBE_DNS}, ${queries('*')}}`)}]`), []);
});

const EGRESS: { name: string; rules: string[]; lacksDns: boolean }[] = [
  { name: 'a name alone', rules: [egress(NAME)], lacksDns: true },
  {
    name: 'a name on all ports',
    rules: [egress('{toFQDNs: [{matchPattern: "*.example"}]}')],
    lacksDns: true,
  },
  { name: 'a name and a CIDR', rules: [egress(`${NAME}, {toCIDR: [192.0.2.0/24]}`)], lacksDns: true },
  {
    name: 'a name and queries for others',
    rules: [egress(`${NAME}, {${queries('*.test')}}`)],
    lacksDns: true,
  },
  {
    name: 'a name and queries for it',
    rules: [egress(`${NAME}, {${queries('*.example')}}`)],
    lacksDns: false,
  },
  {
    name: 'a name and DNS of the world',
    rules: [egress(`${NAME}, {toEntities: [world], ${DNS}}`)],
    lacksDns: false,
  },
  { name: 'a name and all ports of kube-dns', rules: [egress(`${NAME}, {${KUBE_DNS}}`)], lacksDns: false },
  {
    name: 'a name, and default deny by another rule',
    rules: [egress('{}'), `{endpointSelector: {}, egress: [${NAME}], enableDefaultDeny: {egress: false}}`],
    lacksDns: true,
  },
  {
    name: 'egress to HTTPS of the world',
    rules: [egress(`{toEntities: [world], ${HTTPS}}`)],
    lacksDns: true,
  },
  {
    name: 'egress to HTTPS of a CIDR',
    rules: [egress(`{toCIDR: [192.0.2.0/24], ${HTTPS}}`)],
    lacksDns: true,
  },
  {
    name: 'egress to containers only',
    rules: [egress('{toEndpoints: [{matchLabels: {id: client}}]}')],
    lacksDns: true,
  },
  { name: 'egress to all ports of the world', rules: [egress('{toEntities: [world]}')], lacksDns: false },
  { name: 'egress to all peers', rules: [egress('{toEntities: [all]}')], lacksDns: false },
  { name: 'egress to no peer', rules: [egress('{}')], lacksDns: false },
  { name: 'egress to DNS of a CIDR', rules: [egress(`{toCIDR: [192.0.2.0/24], ${DNS}}`)], lacksDns: false },
  {
    name: 'egress to DNS of a container',
    rules: [egress(`{toEndpoints: [{matchLabels: {id: client}}], ${DNS}}`)],
    lacksDns: false,
  },
  {
    name: 'egress to HTTPS, and DNS in another rule',
    rules: [
      egress(`{toEntities: [world], ${HTTPS}}`),
      `{endpointSelector: {}, egress: [{toEntities: [world], ${DNS}}]}`,
    ],
    lacksDns: false,
  },
  {
    name: 'egress to HTTPS, and DNS in a rule for other containers',
    rules: [egress(`{toEntities: [world], ${HTTPS}}`), egress(`{toEntities: [world], ${DNS}}`, 'client')],
    lacksDns: true,
  },
  {
    name: 'egress to HTTPS, and a rule that denies DNS',
    rules: [
      egress(`{toEntities: [world], ${HTTPS}}`),
      `{endpointSelector: {}, egressDeny: [{toEntities: [world], ${DNS}}]}`,
    ],
    lacksDns: false,
  },
  {
    name: 'egress from a container on an internal network',
    rules: [egress(`{toEntities: [world], ${HTTPS}}`, 'inner')],
    lacksDns: false,
  },
  {
    name: 'egress rule without default deny',
    rules: [
      `{endpointSelector: {}, egress: [{toEntities: [world], ${HTTPS}}], enableDefaultDeny: {egress: false}}`,
    ],
    lacksDns: false,
  },
  {
    name: 'egress from a container that does not run yet',
    rules: [egress(`{toEntities: [world], ${HTTPS}}`, 'later')],
    lacksDns: true,
  },
];

for (const { name, rules, lacksDns } of EGRESS) {
  test(`${lacksDns ? 'warns' : 'does not warn'} about missing DNS: ${name}`, () => {
    const warnings = reportsOn(`[${rules.join()}]`).flatMap((report) => report.warnings);
    const found = warnings.find(({ kind }) => kind === 'no-name-resolution');
    assert.equal(found !== undefined, lacksDns);
    if (found === undefined) return;
    assert.ok(found.fix, 'the warning suggests a rule');
    const repaired = `[${rules.join()}, ${JSON.stringify(found.fix)}]`;
    assert.ok(
      !warningsOn(repaired).some((message) => message.includes('cannot resolve')),
      'the suggested rule does not fix the warning',
    );
  });
}

test('in a cluster, warns about rules that allow the world but no other hosts', () => {
  const clustered = { ...HOST, hasOthers: true };
  const warned = (item: string, host = clustered): boolean =>
    warningsOn(`[{endpointSelector: {}, ${item}}]`, host).some((message) => message.includes('remote-node'));
  assert.equal(warned('ingress: [{fromEntities: [world]}]'), true);
  assert.equal(warned('egress: [{toEntities: [world]}]'), true);
  assert.equal(warned('egress: [{toEntities: [world]}]', HOST), false, 'without a cluster');
  assert.equal(warned('egress: [{toEntities: [world]}, {toEntities: [cluster]}]'), false);
  assert.equal(warned('ingressDeny: [{fromEntities: [world]}]'), false);
});

test('warns about rules on requests that another rule for the same endpoints overrides', () => {
  const text = `[{endpointSelector: {matchLabels: {id: web}}, ingress: [{toPorts: [{ports: [{port: 80}], rules: {http: [{method: GET}]}}]}]},
    {endpointSelector: {matchLabels: {env: prod}}, ingress: [{fromEntities: [all]}]}]`;
  assert.deepEqual(warningsOn(text), [
    'its HTTP rules for ingress on port 80 have no effect on peers for which rule 2 allows all requests',
  ]);
});

test('reports the hosts that a rule selects, and warns if there is none, or if a deny leaves SSH open', () => {
  const hosts = [
    { name: 'one', labels: ['role=edge'] },
    { name: 'two', labels: [] },
  ];
  const text = `[{nodeSelector: {}, ingressDeny: [{fromEntities: [all]}]},
    {nodeSelector: {matchLabels: {role: edge}}, ingress: [{}]}, {nodeSelector: {matchLabels: {role: db}}, ingress: [{}]}]`;
  assert.deepEqual(
    reportsOn(text, { ...HOST, hosts }).map((each) => [
      each.selector,
      each.hosts,
      each.warnings.map(({ kind }) => kind),
    ]),
    [
      ['every host', ['one', 'two'], ['ssh-open']],
      ['role=edge', ['one'], []],
      ['role=db', [], ['selects-nothing']],
    ],
  );
});
