import assert from 'node:assert/strict';
import { test } from 'node:test';
import { meshIdentity } from '../../base/identity/index.ts';
import { resolveHost } from '../host/host-entries.ts';
import { parsePolicy } from '../parse/parse.ts';
import type { IngressItem, LabelSelector, Rule } from '../rule.ts';
import { compile } from './compile.ts';
import { decide, type Query } from './decide.ts';
import type { Peer, PolicyContext } from './isolation.ts';
import { decideFilter } from './request-entry.ts';
import { resolve } from './resolve.ts';

const NETWORKS = ['shop', 'vault', 'local'];
const CONTEXT: PolicyContext = {
  mode: 'default',
  groupOf: (network) => NETWORKS.indexOf(network) + 1,
  isClosed: (network) => network === 'vault',
  isMesh: (network) => network === 'shop' || network === 'vault',
};
const on = (networks: string[]): string[] => networks.map((network) => `weir:network=${network}`);
const own = (id: number, ...networks: string[]): Peer => ({
  id,
  labels: ['container:app=api', ...on(networks)],
});
const of = (cluster: string, ...networks: string[]): Peer => ({
  id: meshIdentity(cluster === 'us' ? 1 : 2, 256),
  labels: ['container:app=api', `weir:cluster=${cluster}`, ...on(networks)],
});
const PEERS = { own: own(257, 'shop'), us: of('us', 'shop'), asia: of('asia', 'shop') };
const PORT_80 = [{ ports: [{ port: '80', protocol: 'TCP' as const }] }];

function queryOf(peer: Peer): Query {
  return { direction: 'ingress', peer, sameNetwork: true, protocol: 6, port: 80 };
}

function allows(rules: Rule[], peer: Peer, subject = own(256, 'shop'), cluster = 'eu'): boolean {
  const { entries } = resolve(compile(rules, cluster), subject, [peer], CONTEXT);
  return decide(entries, queryOf(peer)).verdict === 'allow';
}

function allowedBy(...rules: Omit<Rule, 'endpointSelector'>[]): string[] {
  const all = rules.map((rule) => ({ endpointSelector: {}, ...rule }));
  return Object.entries(PEERS).flatMap(([name, peer]) => (allows(all, peer) ? name : []));
}

const from = (selector: LabelSelector): Pick<Rule, 'ingress'> => ({
  ingress: [{ fromEndpoints: [selector] }],
});
const US = { matchLabels: { 'weir:cluster': 'us' } };

test('an allow that does not name a cluster matches no container of another one', () => {
  const items: IngressItem[] = [
    { fromEndpoints: [{}] },
    { fromEndpoints: [{ matchLabels: { app: 'api' } }] },
    { fromEndpoints: [{ matchLabels: { 'weir:network': 'shop' } }] },
    { fromEndpoints: [{ matchExpressions: [{ key: 'app', operator: 'NotIn', values: ['db'] }] }] },
    { fromEndpoints: [{ matchExpressions: [{ key: 'weir:cluster', operator: 'DoesNotExist' }] }] },
    { fromEntities: ['cluster', 'world', 'remote-node', 'world-ipv4'] },
    { fromEntities: ['all'], fromRequires: [{ matchLabels: { app: 'api' } }] },
  ];
  for (const item of items) {
    assert.deepEqual(allowedBy({ ingress: [item] }), ['own'], JSON.stringify(item));
    assert.equal(
      allows([{ endpointSelector: {}, ingress: [item] }], of('us', 'vault'), own(256, 'vault')),
      false,
    );
  }
  assert.deepEqual(allowedBy({ ingress: [{ fromCIDR: ['0.0.0.0/0'] }] }), []);
  for (const item of [{ fromEndpoints: [{}] }, { fromEntities: ['cluster' as const] }])
    assert.deepEqual(allowedBy({ ingress: [item, { fromRequires: [US] }] }), []);
});

test('a denial that does not name a cluster matches the containers of all clusters', () => {
  const items: IngressItem[] = [
    { fromEndpoints: [{}] },
    { fromEndpoints: [{ matchLabels: { app: 'api' } }] },
    { fromEndpoints: [{ matchLabels: { 'weir:network': 'shop' } }] },
    { fromEndpoints: [{ matchExpressions: [{ key: 'trust', operator: 'NotIn', values: ['high'] }] }] },
    { fromEntities: ['cluster'] },
  ];
  for (const item of items) {
    const text = JSON.stringify(item);
    assert.deepEqual(allowedBy({ ingressDeny: [item], enableDefaultDeny: { ingress: false } }), [], text);
    assert.deepEqual(allowedBy({ ingressDeny: [item] }, from(US)), [], text);
  }
});

test('a denial of egress matches the containers of all clusters that have its labels', () => {
  const verdictOf = (app: string): string => {
    const egressDeny = [{ toEndpoints: [{ matchLabels: { app } }] }];
    const policy = compile(
      [{ endpointSelector: {}, egressDeny, enableDefaultDeny: { egress: false } }],
      'eu',
    );
    const { entries } = resolve(policy, own(256, 'shop'), [PEERS.us], CONTEXT);
    return decide(entries, { ...queryOf(PEERS.us), direction: 'egress' }).verdict;
  };
  assert.deepEqual([verdictOf('api'), verdictOf('db')], ['deny', 'allow']);
});

test('a denial with weir:cluster can be limited to this cluster', () => {
  const selectors: LabelSelector[] = [
    { matchLabels: { app: 'api', 'weir:cluster': 'eu' } },
    { matchExpressions: [{ key: 'weir:cluster', operator: 'DoesNotExist' }] },
  ];
  for (const selector of selectors)
    assert.deepEqual(
      allowedBy({ ingressDeny: [{ fromEndpoints: [selector] }], enableDefaultDeny: { ingress: false } }),
      ['us', 'asia'],
    );
});

test('the entity all and items with only ports allow and deny other clusters too', () => {
  for (const item of [{ fromEntities: ['all' as const] }, { toPorts: PORT_80 }]) {
    assert.deepEqual(allowedBy({ ingress: [item] }), ['own', 'us', 'asia']);
    assert.deepEqual(allowedBy({ ingressDeny: [item], enableDefaultDeny: { ingress: false } }), []);
  }
});

test('weir:cluster selects other clusters and this one by their names', () => {
  const key = 'weir:cluster';
  assert.deepEqual(allowedBy(from(US)), ['us']);
  assert.deepEqual(allowedBy(from({ matchLabels: { [key]: 'eu' } })), ['own']);
  assert.deepEqual(allowedBy(from({ matchExpressions: [{ key, operator: 'Exists' }] })), [
    'own',
    'us',
    'asia',
  ]);
  assert.deepEqual(allowedBy(from({ matchExpressions: [{ key, operator: 'In', values: ['eu', 'us'] }] })), [
    'own',
    'us',
  ]);
  assert.deepEqual(allowedBy(from({ matchExpressions: [{ key, operator: 'NotIn', values: ['eu'] }] })), [
    'us',
    'asia',
  ]);
});

test('a selector with weir:cluster is limited to mesh networks of the subject unless it names a network', () => {
  const rules = [{ endpointSelector: {}, ...from(US) }];
  assert.equal(allows(rules, of('us', 'vault')), false);
  assert.equal(allows(rules, of('us', 'vault'), own(256, 'vault')), true);
  assert.equal(allows(rules, of('us', 'local'), own(256, 'shop', 'local')), false);
  const named = from({ matchLabels: { ...US.matchLabels, 'weir:network': 'vault' } });
  assert.equal(allows([{ endpointSelector: {}, ...named }], of('us', 'vault')), true);
});

test('the default isolation allows other clusters on open mesh networks of the same name', () => {
  assert.equal(allows([], of('us', 'shop')), true);
  assert.equal(allows([], of('us', 'other')), false);
  assert.equal(allows([], of('us', 'vault'), own(256, 'vault')), false);
  assert.equal(allows([], of('us', 'local'), own(256, 'shop', 'local')), false);
  assert.deepEqual(
    allowedBy({ ingressDeny: [{ fromEndpoints: [US] }], enableDefaultDeny: { ingress: false } }),
    ['own', 'asia'],
  );
});

test('the rules of a network restrict other clusters', () => {
  assert.deepEqual(allowedBy({ ...from({}), layer: 'network shop' }), ['own']);
  assert.deepEqual(allowedBy({ ...from(US), layer: 'network shop' }), ['us']);
  assert.deepEqual(allowedBy(from(US), { ingress: [{ toPorts: PORT_80 }], layer: 'network shop' }), ['us']);
});

test('an allow for the own network does not lift rules on requests for another cluster', () => {
  const toPorts = PORT_80.map((rule) => ({ ...rule, rules: { http: [{ method: 'GET' }] } }));
  const policy = compile([
    { endpointSelector: {}, ingress: [{ fromEndpoints: [US], toPorts }, { fromEndpoints: [{}] }] },
  ]);
  const { requests } = resolve(policy, own(256, 'shop'), [PEERS.us, PEERS.own], CONTEXT);
  assert.equal(decideFilter(requests, queryOf(PEERS.us))?.kind, 'http');
  assert.equal(decideFilter(requests, queryOf(PEERS.own)), undefined);
});

test('a rule selects the containers of this cluster by its name, and never those of another', () => {
  const rules = parsePolicy(
    '[{endpointSelector: {matchLabels: {"weir:cluster": us}}, ingress: [{}]}]',
    'policy.yaml',
  );
  assert.equal(allows(rules, PEERS.own, own(256, 'shop'), 'us'), false);
  assert.equal(allows(rules, PEERS.own, own(256, 'shop'), 'eu'), true);
  assert.equal(compile(rules, 'eu').rules[0]?.subject.matches(PEERS.us), false);
});

test('the host firewall has no entries for other clusters', () => {
  const policy = compile([
    { nodeSelector: {}, ingress: [{ fromEndpoints: [US, {}] }, { fromEntities: ['cluster'] }] },
    { nodeSelector: {}, ingressDeny: [{ fromEndpoints: [{}] }, { fromEntities: ['cluster'] }] },
  ]);
  const entries = resolveHost(policy, { name: 'a', labels: [] }, [PEERS.us, PEERS.own]) ?? [];
  assert.deepEqual(
    [PEERS.us, PEERS.own].map(({ id }) => entries.some(({ peer }) => peer === id)),
    [false, true],
  );
});

test('the name of a cluster has no case', () => {
  const key = 'weir:cluster';
  assert.deepEqual(allowedBy(from({ matchLabels: { [key]: 'US' } })), ['us']);
  assert.deepEqual(
    allowedBy(from({ matchExpressions: [{ key, operator: 'NotIn', values: ['Eu', 'US'] }] })),
    ['asia'],
  );
  assert.deepEqual(allowedBy(from({ matchLabels: { [key]: 'us', app: 'API' } })), []);
});

test('a denial of the own network spares the other networks of a cluster, and one of the cluster does not', () => {
  const isAllowed = (item: IngressItem): boolean =>
    allows(
      [{ endpointSelector: {}, ingress: [{ fromEntities: ['all'] }], ingressDeny: [item] }],
      of('us', 'vault'),
    );
  assert.deepEqual(
    [isAllowed({ fromEndpoints: [{}] }), isAllowed({ fromEntities: ['cluster'] })],
    [true, false],
  );
});
