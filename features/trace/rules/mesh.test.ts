import assert from 'node:assert/strict';
import { test } from 'node:test';
import { meshIdentity } from '../../../base/identity/index.ts';
import {
  checkPolicyTexts,
  compile,
  containerNamesIn,
  DeclaredRules,
  doubtsAbout,
  parseFirewallRule,
  parsePolicy,
  type PolicyContext,
  projectClash,
  reportRules,
  trace,
  type TraceQuery,
  type TraceResult,
} from '../../../policy/index.ts';
import { PolicyComparison } from '../preview/verdict-change.ts';

const CONTEXT: PolicyContext = {
  mode: 'default',
  groupOf: (network) => ['shop', 'local'].indexOf(network) + 1,
  isMesh: (network) => network === 'shop',
  cluster: () => 'eu',
};
const declared = new DeclaredRules({ mode: 'on', optionsOf: () => ({}) });
const SHOP = 'weir:network=shop';
const api = (project: string): string[] => [
  `container:com.docker.compose.project=${project}`,
  'container:com.docker.compose.service=api',
  SHOP,
];
const CLIENTS = {
  own: api('shop'),
  project: api('us'),
  us: [...api('shop'), 'weir:cluster=us'],
  named: ['weir:name=api', 'container:role=db', SHOP, 'weir:cluster=us'],
  asia: [...api('us'), 'weir:cluster=asia'],
};
const serverWith = (ingress: string): string[] => [`container:weir.ingress=${ingress}`, SHOP];

function traced(source: string[], destination: string[], query: Partial<TraceQuery> = {}): TraceResult {
  const policy = compile(declared.of(destination), 'eu');
  return trace(policy, { source, destination, dports: [{ port: 5432, protocol: 'TCP' }], ...query }, CONTEXT);
}

const ALLOWED: Record<string, string> = {
  api: 'own project',
  'api@us:5432': 'project us named',
  'api@us:80': '',
  'api@shop': 'own',
  'api@eu': 'own project',
  'api@*:5432/tcp': 'own project us named asia',
  'weir:cluster=us': 'us named',
  'weir:cluster=*:5432': 'own project us named asia',
  'weir:cluster=us+api': 'us named',
  'weir:cluster=us+role=db:5432': 'named',
  'weir:cluster=us+api@shop': 'us',
  'weir:cluster=eu+api@us': 'project',
  'weir:network=shop+api@asia': 'asia',
  'weir:network=local+api@asia': '',
  'role=db@us': '',
};
for (const [item, expected] of Object.entries(ALLOWED))
  test(`in cluster eu, weir.ingress=${item} allows: ${expected || 'none'}`, () => {
    checkPolicyTexts({ ingress: item }, 'label');
    assert.deepEqual(doubtsAbout({ 'weir.ingress': item }), []);
    const allowed = Object.entries(CLIENTS).filter(
      ([, labels]) => traced(labels, serverWith(item)).verdict === 'allowed',
    );
    assert.equal(allowed.map(([name]) => name).join(' '), expected);
  });

test('a wrong item for a cluster is refused with its right form', () => {
  const hints = {
    'api.us.weir:80': /write api@us/,
    '*@us': /weir:cluster=NAME/,
    'role=db+weir:cluster=us': /weir:cluster=NAME\+key=value/,
    'weir:cluster=us+api@*': /an entry for each cluster/,
    'weir:cluster=+api': /weir mesh status/,
  };
  for (const [egress, hint] of Object.entries(hints))
    assert.throws(() => checkPolicyTexts({ egress }, 'label'), { hint }, egress);
});

test('the name before a cluster becomes part of identities, and the stored rule of a firewall names no cluster', () => {
  assert.deepEqual(containerNamesIn(declared.of(serverWith('api@us'))), ['api']);
  assert.doesNotMatch(JSON.stringify(parseFirewallRule('api@us:80', undefined).rule), /weir:cluster/);
});

test('a denial names the item that would include the other cluster', () => {
  const hintOf = (item: string): string | undefined =>
    /\(add (.*)\)$/.exec(traced(CLIENTS.named, serverWith(item)).reason)?.[1];
  assert.deepEqual(['api:5432', 'role=db', 'role=db@us', 'cluster:5432', 'api:80', 'web'].map(hintOf), [
    'api@us:5432',
    'weir:cluster=us+role=db',
    'weir:cluster=us+role=db',
    'weir:cluster=us:5432',
    undefined,
    undefined,
  ]);
});

test('a trace leaves the side of another cluster to it, whatever rules its labels have', () => {
  const { verdict, reason, otherCluster } = traced(CLIENTS.own, [...serverWith('none'), 'weir:cluster=us']);
  assert.deepEqual([verdict, otherCluster], ['allowed', { name: 'us', direction: 'ingress' }]);
  assert.match(reason, /cluster us decides too, by its own policy; the path is encrypted/);
  assert.throws(() => traced(CLIENTS.us, CLIENTS.asia), { code: 'TRACE_INVALID' });
});

test('a trace denies another cluster everything but mesh networks, also in audit mode', () => {
  for (const own of [['reserved:host'], ['reserved:world'], ['weir:network=local']])
    for (const result of [traced(CLIENTS.us, own, { destinationAudited: true }), traced(own, CLIENTS.us)]) {
      assert.equal(result.verdict, 'denied');
      assert.match(result.reason, /NOT_IN_MESH/);
    }
  const { networks } = traced(CLIENTS.us, [SHOP, 'weir:network=local']);
  assert.deepEqual(
    networks?.map(({ network, verdict }) => `${network} ${verdict}`),
    ['local denied', 'shop allowed'],
  );
});

test('a project with the name of a cluster clashes with it', () => {
  const clashOf = (...identities: string[][]): boolean[] | undefined => {
    const clash = projectClash('us', { identities, rulesOf: (labels) => declared.of(labels) });
    return clash && [clash.hasContainers, clash.hasRules];
  };
  assert.deepEqual(clashOf(CLIENTS.project, serverWith('api@us')), [true, true]);
  assert.deepEqual(clashOf(CLIENTS.project, serverWith('weir:cluster=us+api, weir:cluster=eu+api@us')), [
    true,
    false,
  ]);
  assert.equal(clashOf(CLIENTS.own, CLIENTS.asia, serverWith('api@shop')), undefined);
});

const OWN = { id: 256, labels: CLIENTS.own, endpoints: 1, internal: false };
const OTHER = { id: meshIdentity(1, 256), labels: CLIENTS.named, endpoints: 0, internal: false };

test('a report warns about unknown clusters, and counts labels of others only for selectors that name one', () => {
  const rules = parsePolicy(
    `[{endpointSelector: {matchLabels: {role: db}}, ingress: [{}]},
      {endpointSelector: {}, ingress: [{fromEndpoints: [
        {matchLabels: {role: db}, matchExpressions: [{key: "weir:cluster", operator: In, values: [eu, us, mars]}]}]}]}]`,
    'rules.yaml',
  );
  const host = { identities: [OWN], remote: [OTHER], clusters: ['eu', 'us'], networks: ['shop'] };
  const reports = reportRules(compile(rules, 'eu'), rules, {
    ...host,
    containerRanges: [],
    hasOthers: false,
    context: CONTEXT,
  });
  assert.deepEqual(
    reports.map(({ warnings }) => warnings.map(({ kind }) => kind)),
    [['selects-nothing', 'unknown-label'], ['unknown-cluster']],
  );
});

test('a preview shows that a rule for the own network ends the connections of another cluster', () => {
  const after = parsePolicy('[{endpointSelector: {}, ingress: [{fromEndpoints: [{}]}]}]', 'rules.yaml');
  const comparison = new PolicyComparison(
    { before: [], after },
    { peers: [OWN], ofMesh: [OTHER], context: CONTEXT },
  );
  const changes = [...comparison.changes()]
    .flat()
    .map((each) => [each.source.id, each.destination.id, each.after]);
  assert.deepEqual(changes, [[OTHER.id, OWN.id, 'denied']]);
});
