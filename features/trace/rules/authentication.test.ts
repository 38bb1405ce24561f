import assert from 'node:assert/strict';
import test from 'node:test';
import {
  compile,
  type CompiledPolicy,
  parsePolicy,
  type PolicyContext,
  reportRules,
  resolvableNames,
  trace,
  type TraceQuery,
} from '../../../policy/index.ts';

const CONTEXT: PolicyContext = { mode: 'default', groupOf: () => 2 };
const [REQUIRED, DISABLED, FAIL] = ['required', 'disabled', 'test-always-fail'].map(
  (mode) => `authentication: {mode: ${mode}}`,
);
const [API, NETWORK, ALL] = [
  'fromEndpoints: [{matchLabels: {app: api}}]',
  'fromEndpoints: [{}]',
  'fromEntities: [all]',
];
const HTTP = 'toPorts: [{ports: [{port: 80, protocol: TCP}]}]';
const REQUESTS = 'toPorts: [{ports: [{port: 80, protocol: TCP}], rules: {http: [{method: GET}]}}]';

/** Returns a policy with one rule for each item. */
function policyOf(items: string[], section = 'ingress'): CompiledPolicy {
  const rules = items.map((item) => `{endpointSelector: {matchLabels: {app: db}}, ${section}: [{${item}}]}`);
  return compile(parsePolicy(`[${rules.join()}]`, 'f'));
}

function traced(policy: CompiledPolicy, change: Partial<TraceQuery> = {}) {
  const dports = [{ port: 80, protocol: 'TCP' as const }];
  return trace(policy, { source: ['app=api'], destination: ['app=db'], dports, ...change }, CONTEXT);
}

/** Verdicts on the same host, on an encrypted path and in the clear. */
const [NEEDED, LIFTED, NEVER] = ['allowed allowed denied', 'allowed allowed allowed', 'denied denied denied'];
const OVERLAPS: [name: string, items: string[], verdicts: string][] = [
  ['required denies only a path in the clear', [`${API}, ${REQUIRED}`], NEEDED],
  ['test-always-fail denies every peer', [`${API}, ${FAIL}`], NEVER],
  ['a wider item without a mode lifts no requirement', [ALL, `${API}, ${HTTP}, ${REQUIRED}`], NEEDED],
  ['a narrower item without a mode lifts no requirement', [`${ALL}, ${REQUIRED}`, `${API}, ${HTTP}`], NEEDED],
  [
    'a requirement for other ports has no effect',
    [API, `${API}, toPorts: [{ports: [{port: 81}]}], ${REQUIRED}`],
    LIFTED,
  ],
  ['disabled lifts a requirement for more ports', [`${API}, ${REQUIRED}`, `${HTTP}, ${DISABLED}`], LIFTED],
  ['disabled lifts a requirement for more peers', [`${NETWORK}, ${REQUIRED}`, `${API}, ${DISABLED}`], LIFTED],
  ['disabled lifts no requirement for fewer ports', [`${API}, ${DISABLED}`, `${HTTP}, ${REQUIRED}`], NEEDED],
  [
    'disabled for the cluster lifts no requirement for a network',
    [`fromEntities: [cluster], ${DISABLED}`, `${NETWORK}, ${REQUIRED}`],
    NEEDED,
  ],
  ['the stricter mode of two equal items applies', [`${API}, ${DISABLED}`, `${API}, ${REQUIRED}`], NEEDED],
  [
    'rules on requests apply after authentication',
    [`${API}, ${REQUESTS}, ${REQUIRED}`],
    'redirected redirected denied',
  ],
];

for (const [name, items, verdicts] of OVERLAPS) {
  test(name, () => {
    for (const policy of [policyOf(items), policyOf(items.toReversed())]) {
      const results = [
        traced(policy),
        traced(policy, { path: 'encrypted' }),
        traced(policy, { path: 'clear' }),
      ];
      assert.equal(results.map(({ verdict }) => verdict).join(' '), verdicts);
    }
  });
}

test('a requirement also applies to what a restricting rule leaves of an allow', () => {
  const base = policyOf([`${ALL}, ${REQUIRED}`, `${API}, ${HTTP}`]).rules.map(({ rule }) => rule);
  const policy = compile([base[0]!, { ...base[1]!, layer: 'label' }]);
  assert.equal(traced(policy).verdict, 'allowed');
  assert.equal(traced(policy, { path: 'clear' }).verdict, 'denied');
  assert.equal(traced(policy, { source: ['app=other'] }).verdict, 'denied');
});

test('a trace names the rule that requires authentication, and the fix', () => {
  const policy = policyOf([API, `${ALL}, ${REQUIRED}`]);
  assert.match(
    traced(policy, { path: 'clear' }).reason,
    /rule 2 requires authentication.*weir cluster encryption on/,
  );
  assert.match(
    traced(policy, { path: 'encrypted' }).reason,
    /authenticated: the path to its host is encrypted/,
  );
  assert.equal(traced(policy, { path: 'clear', destinationAudited: true }).verdict, 'audited');
});

test('the host is authenticated, another host only on an encrypted path, and the world never', () => {
  const policy = policyOf([`${ALL}, ${REQUIRED}`]);
  const verdictFor = (name: string, change = {}): string =>
    traced(policy, { source: [`reserved:${name}`], ...change }).verdict;
  const encrypted = { path: 'encrypted' };
  assert.deepEqual(
    [
      verdictFor('host'),
      verdictFor('remote-node'),
      verdictFor('remote-node', encrypted),
      verdictFor('world', encrypted),
    ],
    ['allowed', 'denied', 'allowed', 'denied'],
  );
});

test('no name is resolved with a DNS server that lacks the required authentication', () => {
  const dns = 'toPorts: [{ports: [{port: 53}], rules: {dns: [{matchPattern: "*"}]}}]';
  const policy = policyOf([dns, `toEndpoints: [{}], ${REQUIRED}`], 'egress');
  const [subject, server] = ['db', 'dns'].map((app, at) => ({
    id: 300 + at,
    labels: [`container:app=${app}`, 'weir:network=n'],
  }));
  const query = { server: server!, sameNetwork: true, protocol: 17 };
  assert.deepEqual(resolvableNames(policy, subject!, query, CONTEXT), [[]]);
  assert.deepEqual(resolvableNames(policy, subject!, { ...query, isAuthenticated: true }, CONTEXT), [
    ['*', '*'],
  ]);
});

test('an import warns about each requirement that peers cannot meet', () => {
  const warningsOf = (item: string, clearHosts: string[] = []): string => {
    const policy = policyOf([item]);
    const host = {
      identities: [],
      networks: [],
      containerRanges: [],
      hasOthers: true,
      context: CONTEXT,
      clearHosts,
    };
    const [report] = reportRules(policy, [policy.rules[0]!.rule], host);
    return report!.warnings.flatMap(({ kind, message }) => (kind === 'authentication' ? message : [])).join();
  };
  assert.equal(warningsOf(`${API}, ${REQUIRED}`), '');
  assert.equal(warningsOf(`${ALL}, ${DISABLED}`, ['192.0.2.2']), '');
  assert.equal(warningsOf(`fromEntities: [host], ${REQUIRED}`, ['192.0.2.2']), '');
  assert.match(
    warningsOf(`${API}, ${REQUIRED}`, ['192.0.2.2']),
    /host 192.0.2.2 is not encrypted.*encryption on/,
  );
  assert.match(warningsOf(`${HTTP}, ${REQUIRED}`), /outside the cluster/);
  assert.match(warningsOf(`${API}, ${FAIL}`), /denies every peer/);
});

test('the mode stays in the parsed rule, which can be parsed again', () => {
  const rules = policyOf([`${API}, ${REQUIRED}`, `${HTTP}, ${DISABLED}`]).rules.map(({ rule }) => rule);
  assert.deepEqual(
    rules.map(({ ingress }) => ingress?.[0]?.authentication?.mode),
    ['required', 'disabled'],
  );
  assert.deepEqual(parsePolicy(JSON.stringify(rules), 'f'), rules);
});

test('refuses authentication without a valid mode, without a peer, and in a deny rule', () => {
  for (const [item, message] of [
    [`${API}, authentication: {}`, /authentication: has no mode; write \{mode: required\}/],
    [`${API}, authentication: required`, /has no mode/],
    [`${API}, authentication: {mode: optional}`, /"optional" is not a mode of authentication/],
    [`${REQUIRED}`, /is in an entry without peers and ports/],
  ] as const)
    assert.throws(() => policyOf([item]), message);
  assert.throws(() => policyOf([`${API}, ${REQUIRED}`], 'ingressDeny'), /has authentication in a deny rule/);
  assert.equal(traced(policyOf([`${API}, ${DISABLED}`], 'ingressDeny')).verdict, 'denied');
});
