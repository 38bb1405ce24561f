import assert from 'node:assert/strict';
import test from 'node:test';
import { sized } from '../../base/core/long.test-support.ts';
import * as fc from '../../base/core/random.test-support.ts';
import { DeclaredRules } from '../declared/declared-rules.ts';
import { parsePolicy } from '../parse/parse.ts';
import { WORLD } from '../verdict/trace-peers.ts';
import { compile } from './compile.ts';
import { decide } from './decide.ts';
import { PEER_HIDDEN, PEER_OPEN, type PolicyEntry } from './entry.ts';
import { contextOf, Identities } from './identities.test-support.ts';
import type { Peer, PolicyMode } from './isolation.ts';
import * as random from './random-policy.test-support.ts';
import { resolve } from './resolve.ts';

const HOST = { id: 1, labels: ['reserved:host'] };
const HTTP = { direction: 'ingress', protocol: 6, port: 80, sameNetwork: false, bridged: true } as const;
const ALL = { endpointSelector: {} };
const FROM_WORLD = { fromEntities: ['world'] };
const OFFICE = { fromCIDR: ['10.0.0.0/8'] };
const NO_DEFAULT_DENY = { ...ALL, enableDefaultDeny: { ingress: false, egress: false } };

function onBridge(imported: object[], labels: string[] = [], mode: PolicyMode = 'default') {
  const self = { id: 1_000, labels: [...labels, 'weir:network=front'] };
  const declared = new DeclaredRules({ mode: 'on', deniesMetadata: true, optionsOf: () => ({}) }).of(
    self.labels,
  );
  const policy = compile([...parsePolicy(JSON.stringify(imported), 'f'), ...declared]);
  const identities = new Identities(policy.cidrs, policy.names);
  const context = { ...contextOf({ mode }), isBridge: () => true };
  const entriesFor = (peers: Peer[]): PolicyEntry[] => resolve(policy, self, peers, context).entries;
  const entries = entriesFor(identities.ranges);
  const open = entries.filter(({ peer }) => peer === PEER_OPEN).map(({ direction }) => direction);
  return { policy, identities, entriesFor, entries, open };
}

test('a direction is open until a label, a rule or the policy mode restricts it', () => {
  const denying = [{ ...NO_DEFAULT_DENY, ingressDeny: [OFFICE] }];
  const proving = [{ ...NO_DEFAULT_DENY, ingress: [{ ...OFFICE, authentication: { mode: 'required' } }] }];
  assert.deepEqual(onBridge([]).open, ['ingress', 'egress']);
  for (const label of ['container:weir.egress=none', 'weir:image-egress=db', 'weir:egress-deny=a.io'])
    assert.deepEqual(onBridge([], [label]).open, ['ingress'], label);
  for (const rules of [denying, proving]) assert.deepEqual(onBridge(rules).open, ['egress']);
  const cut = { ingressDeny: [{ fromEntities: ['all'] }], egressDeny: [{ toEntities: ['all'] }] };
  assert.deepEqual(onBridge([{ ...NO_DEFAULT_DENY, ...cut }]).open, []);
  assert.deepEqual(onBridge([], [], 'always').open, []);
  assert.deepEqual(onBridge(denying, [], 'never').open, ['ingress', 'egress']);
});

test('a hidden client is denied if a rule singles out addresses or the host', () => {
  const verdict = (rule: object): string => {
    const { entries } = onBridge([{ ...ALL, ingress: [FROM_WORLD], ...rule }]);
    return decide(entries, { ...HTTP, peer: WORLD, hidden: true }).verdict;
  };
  assert.equal(verdict({}), 'allow');
  assert.equal(verdict({ ingressDeny: [{ ...OFFICE, toPorts: [{ ports: [{ port: '81' }] }] }] }), 'allow');
  for (const rule of [
    { ingressDeny: [OFFICE] },
    { ingressDeny: [{ fromEntities: ['host'] }] },
    { ingress: [{ fromCIDRSet: [{ cidr: '0.0.0.0/0', except: ['10.0.0.0/8'] }] }] },
    { ingress: [FROM_WORLD, { ...OFFICE, authentication: { mode: 'required' } }] },
  ])
    assert.equal(verdict(rule), 'deny', JSON.stringify(rule));
});

const LABELS = [
  'container:role=a',
  'container:weir.ingress=world',
  'weir:image-ingress=10.0.0.0/8, world:80',
  'weir:guest-egress=db',
  'weir:egress-deny=10.0.0.0/8',
  'weir:only-labels=true',
];
const setups = fc.tuple(
  fc.oneof(random.rulesWithAuthentication, random.wholeRules),
  fc.uniqueArray(fc.constantFrom(...LABELS), { maxLength: 3 }),
  fc.constantFrom<PolicyMode>('default', 'default', 'default', 'always', 'never'),
);
const flows = fc.array(random.flow, { minLength: 10, maxLength: 20 });
const RUNS = { numRuns: sized(100, 3_000) };

test('in an open direction only the built-in rules deny, whichever peers exist', async () => {
  const marks = (entries: PolicyEntry[]): PolicyEntry[] =>
    entries.filter(({ peer }) => peer === PEER_OPEN || peer === PEER_HIDDEN);
  const property = fc.property(setups, fc.array(random.peer), flows, (setup, others, tried) => {
    const { policy, identities, entriesFor, open } = onBridge(...setup);
    const peers = [...identities.ranges, ...others.map((each) => identities.of(each))];
    const entries = entriesFor(peers);
    // A new peer only adds entries, so it could not take a mark away.
    assert.deepEqual(marks(entries), marks(entriesFor([])));
    for (const flow of tried.filter(({ direction }) => open.includes(direction)))
      for (const peer of [...peers, HOST, WORLD]) {
        const { verdict, rule } = decide(entries, { ...flow, peer, sameNetwork: false, published: true });
        assert.ok(verdict === 'allow' || policy.rules[rule - 1]?.rule.isDefault);
      }
  });
  await fc.assert(property, RUNS);
});

test('unless a rule names it, a hidden client passes only where every address does, and no rule denies the host', async () => {
  const withoutHidden = setups.filter(([imported]) => !JSON.stringify(imported).includes('"hidden"'));
  const property = fc.property(withoutHidden, flows, (setup, tried) => {
    const { identities, entries } = onBridge(...setup);
    for (const { protocol, port } of tried) {
      const query = { ...HTTP, protocol, port };
      if (decide(entries, { ...query, peer: WORLD, hidden: true }).verdict === 'deny') continue;
      for (const peer of identities.ranges) assert.equal(decide(entries, { ...query, peer }).reason, 0);
      assert.notEqual(decide(entries, { ...query, peer: HOST }).reason, 181);
    }
  });
  await fc.assert(property, RUNS);
});

test('a rule that only allows leaves its direction open', () => {
  assert.deepEqual(onBridge([{ ...NO_DEFAULT_DENY, ingress: [OFFICE] }]).open, ['ingress', 'egress']);
});

test('only denials of addresses or hosts, and authentication that addresses cannot have, deny a hidden client', () => {
  const deniedIn = (rule: object): string[] =>
    onBridge([{ ...ALL, egress: [{}], ...rule }])
      .entries.filter(({ peer }) => peer === PEER_HIDDEN)
      .map(({ direction }) => direction);
  const containers = { fromEndpoints: [{ matchLabels: { app: 'db' } }] };
  for (const rule of [
    { ingress: [OFFICE, { fromEntities: ['host'] }] },
    { ingressDeny: [containers] },
    { ingress: [{ ...OFFICE, authentication: { mode: 'disabled' } }] },
    { ingress: [{ ...containers, authentication: { mode: 'required' } }] },
  ])
    assert.deepEqual(deniedIn(rule), [], JSON.stringify(rule));
  assert.deepEqual(deniedIn({ ingressDeny: [{ fromEntities: ['health', 'remote-node'] }] }), ['ingress']);
});

test('an open direction lifts the built-in denials only for a connection on the bridge', () => {
  const { entries, identities } = onBridge([]);
  const metadata = { ...HTTP, direction: 'egress', peer: identities.ranges[0]! } as const;
  assert.deepEqual(
    [true, false].map((bridged) => decide(entries, { ...metadata, bridged }).verdict),
    ['allow', 'deny'],
  );
});

test('hidden allows the clients that Docker hides on its port, and no others, unless a rule denies an address', () => {
  const verdicts = (imported: object[], ...labels: string[]): string[] => {
    const { entries } = onBridge(imported, labels);
    return [{ hidden: true }, { hidden: true, port: 81 }, {}, { peer: HOST }].map(
      (more) => decide(entries, { ...HTTP, peer: WORLD, ...more }).verdict,
    );
  };
  const [label, image] = ['container:weir.ingress=hidden:80', 'weir:image-ingress=hidden:80'];
  for (const labels of [[label], [image], [label, 'weir:image-ingress=world']])
    assert.deepEqual(verdicts([], ...labels), ['allow', 'deny', 'deny', 'deny'], labels.join());
  assert.equal(verdicts([{ ...ALL, ingressDeny: [OFFICE] }], label)[0], 'deny');
});

test('broadcast allows the copies of a datagram on its port, and no datagram to one container', () => {
  const neighbour = { id: 1_001, labels: ['weir:network=front'] };
  for (const direction of ['ingress', 'egress'] as const)
    for (const key of [`container:weir.${direction}`, `weir:image-${direction}`]) {
      const { entries } = onBridge([], [`${key}=broadcast:5353/udp`]);
      const query = { direction, peer: neighbour, sameNetwork: true, protocol: 17, port: 5353 };
      const verdicts = [{ isCopy: true }, { isCopy: true, port: 53 }, {}].map(
        (more) => decide(entries, { ...query, ...more }).verdict,
      );
      assert.deepEqual(verdicts, ['allow', 'deny', 'deny'], key);
    }
});
