import assert from 'node:assert/strict';
import test from 'node:test';
import { sized } from '../../base/core/long.test-support.ts';
import * as fc from '../../base/core/random.test-support.ts';
import { RESERVED } from '../../base/identity/index.ts';
import { compile } from './compile.ts';
import type { CompiledPolicy } from './compiled-policy.ts';
import { type Decision, decide } from './decide.ts';
import { PEER_ANY, PEER_NETWORK, PEER_WORLD } from './entry.ts';
import { Identities, contextOf } from './identities.test-support.ts';
import { type Peer, type PolicyContext, shareOpenNetwork } from './isolation.ts';
import { type ModelContext, type ModelPacket, type ModelPeer, model } from './model.test-support.ts';
import { parsePolicy } from '../parse/parse.ts';
import * as random from './random-policy.test-support.ts';
import { resolve, resolver } from './resolve.ts';

interface Situation {
  policy: CompiledPolicy;
  subject: ModelPeer;
  peers: ModelPeer[];
  context: ModelContext;
}

/** Resolves the entries of the subject for all peers and returns a function that looks up packets in them. */
function decider({ policy, subject, peers, context }: Situation): (packet: ModelPacket) => Decision {
  const identities = new Identities(policy.cidrs);
  const policyContext = contextOf(context);
  const self = identities.of(subject);
  const all = [...peers.map((peer) => identities.of(peer)), ...identities.ranges];
  const { entries } = resolve(policy, self, all, policyContext);
  return ({ direction, peer, protocol, port }) => {
    const other = identities.of(peer);
    return decide(entries, {
      direction,
      peer: other,
      sameNetwork: shareOpenNetwork(self, other, policyContext),
      protocol,
      port,
    });
  };
}

test('entries give the same verdicts as the model for random rules, peers and ports', async () => {
  let denied = 0;
  let allowed = 0;
  await fc.assert(
    fc.property(
      random.rulesWithAuthentication,
      fc.array(random.peer, { minLength: 1, maxLength: 6 }),
      fc.array(random.flow, { minLength: 1, maxLength: 6 }),
      fc.record({ subject: random.subject, context: random.context }),
      (texts, peers, flows, { subject, context }) => {
        const rules = parsePolicy(JSON.stringify(texts), 'random');
        const decideFor = decider({ policy: compile(rules), subject, peers, context });
        for (const peer of peers) {
          for (const flow of flows) {
            const packet = { ...flow, subject, peer };
            const expected = model(rules, packet, context);
            const found = decideFor(packet);
            assert.equal(found.reason, expected.reason, JSON.stringify(packet));
            if (expected.reason !== 133) {
              assert.ok(expected.because.includes(found.rule), `rule ${found.rule}`);
            }
            if (expected.reason === 0) allowed++;
            else denied++;
          }
        }
      },
    ),
    { numRuns: sized(75, 300) },
  );
  assert.ok(
    Math.min(allowed, denied) > sized(25, 100),
    `one-sided test: ${allowed} allowed, ${denied} denied`,
  );
});

test('resolving peers one by one gives the same entries as resolving them together', async () => {
  await fc.assert(
    fc.property(
      random.rulesWithAuthentication,
      random.subject,
      fc.array(random.peer, { maxLength: 4 }),
      (texts, subject, peers) => {
        const policy = compile(parsePolicy(JSON.stringify(texts), 'random'));
        const identities = new Identities(policy.cidrs);
        const [self, world] = [identities.of(subject), contextOf({ mode: 'default' })];
        const known = peers.map((peer) => identities.of(peer));
        const keyed = (some: Peer[]): string[] =>
          resolve(policy, self, some, world).entries.map((entry) => JSON.stringify(entry));
        const together = new Set(keyed(known));
        const apart = new Set(known.flatMap((peer) => keyed([peer])).concat(keyed([])));
        assert.deepEqual(apart, together);
      },
    ),
    { numRuns: sized(25, 150) },
  );
});

test('endpoints resolved one after the other have the same entries as each one alone', async () => {
  await fc.assert(
    fc.property(
      fc.oneof({ weight: 4, arbitrary: random.rulesWithAuthentication }, random.wholeRules),
      fc.oneof(
        random.neighbours,
        random.neighbours,
        fc.array(random.subject, { minLength: 2, maxLength: 6 }),
      ),
      random.context,
      (texts, subjects, context) => {
        const policy = compile(parsePolicy(JSON.stringify(texts), 'random'));
        const identities = new Identities(policy.cidrs);
        const world = contextOf(context);
        const endpoints = subjects.map((subject) => identities.of(subject));
        const peers = [...endpoints, ...identities.ranges];
        const resolveOne = resolver(policy, peers, world);
        for (const endpoint of endpoints)
          assert.deepEqual(resolveOne(endpoint), resolve(policy, endpoint, peers, world));
      },
    ),
    { numRuns: sized(150, 1_000) },
  );
});

test('a network whose name is a number is not taken for the number of a rule', () => {
  const policy = compile(
    parsePolicy(
      JSON.stringify([
        { endpointSelector: {}, ingress: [{ fromEntities: ['all'] }] },
        { endpointSelector: { matchLabels: { role: 'db' } }, ingressDeny: [{ fromEntities: ['world'] }] },
      ]),
      'numbers',
    ),
  );
  const [first = 0, second = 0] = policy.rules.map(({ number }) => number);
  assert.ok(first < second);
  const context = contextOf({ mode: 'default' });
  const open = { id: 1001, labels: [`weir:network=${second}`, 'weir:network=shop'] };
  const closed = { id: 1002, labels: ['container:role=db', 'weir:network=shop'] };
  const resolveOne = resolver(policy, [open, closed], context);
  resolveOne(open);
  assert.deepEqual(resolveOne(closed), resolve(policy, closed, [open, closed], context));
});

for (const [direction, other] of [
  ['ingress', 'egress'],
  ['egress', 'ingress'],
] as const)
  test(`default deny for ${direction} without items applies also after an endpoint without it was resolved`, () => {
    const rule = {
      endpointSelector: { matchLabels: { role: 'db' } },
      enableDefaultDeny: { [direction]: true },
    };
    const policy = compile(parsePolicy(JSON.stringify([{ ...rule, [other]: [{}] }]), 'test'));
    const open = { id: 1001, labels: ['weir:network=front'] };
    const closed = { id: 1002, labels: ['container:role=db', 'weir:network=front'] };
    const resolveOne = resolver(policy, [open, closed], contextOf({ mode: 'default' }));
    assert.ok(resolveOne(open).entries.some((entry) => entry.direction === direction));
    assert.deepEqual(resolveOne(closed).entries, []);
  });

test('keys of entries are unique and canonical', async () => {
  await fc.assert(
    fc.property(random.rulesWithAuthentication, random.subject, (texts, subject) => {
      const policy = compile(parsePolicy(JSON.stringify(texts), 'random'));
      const identities = new Identities(policy.cidrs);
      const { entries } = resolve(
        policy,
        identities.of(subject),
        identities.ranges,
        contextOf({ mode: 'default' }),
      );
      const keys = entries.map((e) => [e.direction, e.peer, e.protocol, e.port, e.portBits].join());
      assert.equal(new Set(keys).size, keys.length);
      for (const entry of entries) {
        if (entry.protocol === 0) assert.deepEqual([entry.port, entry.portBits], [0, 0]);
        if (entry.portBits === 0) assert.equal(entry.port, 0);
        assert.equal(entry.port & (0xffff >> entry.portBits), 0, 'bits after the prefix are not zero');
      }
    }),
    { numRuns: sized(25, 150) },
  );
});

const WEB: Peer = { id: 256, labels: ['container:id=web', 'weir:network=front'] };
const CLIENT: Peer = { id: 257, labels: ['container:id=client', 'weir:network=front'] };

function entriesOf(rules: object | object[], subject = WEB, peers = [WEB, CLIENT]): string[] {
  const texts = [rules].flat().map((rule) => ({ endpointSelector: {}, ...rule }));
  const policy = compile(parsePolicy(JSON.stringify(texts), 'test'));
  const ranges = new Identities(policy.cidrs).ranges;
  return resolve(policy, subject, [...peers, ...ranges], contextOf({ mode: 'default' }))
    .entries.filter((entry) => entry.rule > 0)
    .map((e) => `${e.verdict} ${e.peer} ${e.protocol}/${e.port}/${e.portBits}`);
}

const ENTRIES: { name: string; rule: object; entries: string[] }[] = [
  {
    name: 'an empty selector gives one entry for the whole network',
    rule: { ingress: [{ fromEndpoints: [{}] }] },
    entries: [`allow ${PEER_NETWORK} 0/0/0`],
  },
  {
    name: 'a selector gives one entry for each matching identity',
    rule: { ingress: [{ fromEndpoints: [{ matchLabels: { id: 'client' } }] }] },
    entries: ['allow 257 0/0/0'],
  },
  {
    name: 'entity all gives an entry for any peer',
    rule: { egress: [{ toEntities: ['all'] }] },
    entries: [`allow ${PEER_ANY} 0/0/0`],
  },
  {
    name: 'entity world gives an entry for the class PEER_WORLD',
    rule: { egress: [{ toEntities: ['world'] }] },
    entries: [`allow ${PEER_WORLD} 0/0/0`],
  },
  {
    name: 'entity cluster gives entries for reserved identities and every endpoint',
    rule: { ingress: [{ fromEntities: ['cluster'] }] },
    entries: [1, 6, 5, 4, 3, 7, 8, 256, 257].map((id) => `allow ${id} 0/0/0`),
  },
  {
    name: 'a port without peer fields gives an entry for any peer and each protocol',
    rule: { ingress: [{ toPorts: [{ ports: [{ port: 80 }] }] }] },
    entries: ['allow 0 6/80/16', 'allow 0 17/80/16', 'allow 0 132/80/16'],
  },
  {
    name: 'a port range gives entries with port prefixes',
    rule: { ingress: [{ toPorts: [{ ports: [{ port: 80, endPort: 87, protocol: 'TCP' }] }] }] },
    entries: ['allow 0 6/80/13'],
  },
  {
    name: 'port 0 gives an entry for all ports of the protocol',
    rule: { ingress: [{ toPorts: [{ ports: [{ port: '0', protocol: 'UDP' }] }] }] },
    entries: ['allow 0 17/0/0'],
  },
  {
    name: 'an ICMP type without peer fields gives an entry for any peer, in its family only',
    rule: { ingress: [{ icmps: [{ fields: [{ type: 'EchoRequest' }, { family: 'IPv6', type: 128 }] }] }] },
    entries: ['allow 0 1/8/16', 'allow 0 58/128/16'],
  },
  {
    name: 'an ICMP type with a peer gives an entry for that peer',
    rule: {
      ingress: [{ fromEndpoints: [{ matchLabels: { id: 'client' } }], icmps: [{ fields: [{ type: 0 }] }] }],
    },
    entries: ['allow 257 1/0/16'],
  },
  {
    name: 'Kubernetes entities give entries for their reserved identities',
    rule: { ingress: [{ fromEntities: ['ingress', 'kube-apiserver'] }] },
    entries: ['allow 8 0/0/0', 'allow 7 0/0/0'],
  },
  {
    name: 'a deny removes an allow inside it',
    rule: {
      ingress: [{ fromEntities: ['all'], toPorts: [{ ports: [{ port: 80, protocol: 'TCP' }] }] }],
      ingressDeny: [{ toPorts: [{ ports: [{ port: 64, endPort: 127, protocol: 'TCP' }] }] }],
    },
    entries: ['deny 0 6/64/10'],
  },
  {
    name: 'a deny inside an allow is kept',
    rule: {
      ingress: [{ fromEntities: ['all'] }],
      ingressDeny: [{ toPorts: [{ ports: [{ port: 22, protocol: 'TCP' }] }] }],
    },
    entries: ['deny 0 6/22/16', 'allow 0 0/0/0'],
  },
  {
    name: 'an allow removes another allow inside it',
    rule: {
      ingress: [{ fromEndpoints: [{}] }, { fromEndpoints: [{}], toPorts: [{ ports: [{ port: 80 }] }] }],
    },
    entries: [`allow ${PEER_NETWORK} 0/0/0`],
  },
  { name: 'an empty item gives no entry', rule: { ingress: [{}] }, entries: [] },
  {
    name: 'an empty list of selectors gives no entry, even with a port',
    rule: { ingress: [{ fromEndpoints: [], toPorts: [{ ports: [{ port: 80 }] }] }] },
    entries: [],
  },
];

for (const { name, rule, entries } of ENTRIES) {
  test(name, () => assert.deepEqual(entriesOf(rule), entries));
}

const SAME_NETWORK: Peer = {
  id: 258,
  labels: ['container:env=prod', 'container:id=client', 'weir:network=front'],
};
const OTHER_NETWORK: Peer = {
  id: 259,
  labels: ['container:env=prod', 'container:id=client', 'weir:network=back'],
};
const PROD = { matchLabels: { env: 'prod' } };
const CLIENTS = { matchLabels: { id: 'client' } };

const REQUIRED: { name: string; rules: object[]; entries: string[] }[] = [
  { name: 'allow nothing themselves', rules: [{ ingress: [{ fromRequires: [PROD] }] }], entries: [] },
  {
    name: 'restrict the selectors of other rules',
    rules: [{ ingress: [{ fromRequires: [PROD] }] }, { ingress: [{ fromEndpoints: [CLIENTS] }] }],
    entries: ['allow 258 0/0/0'],
  },
  {
    name: 'replace the entry for the whole network by entries for the matching endpoints',
    rules: [{ ingress: [{ fromEndpoints: [{}], fromRequires: [PROD] }] }],
    entries: ['allow 258 0/0/0'],
  },
  {
    name: 'must all match',
    rules: [{ ingress: [{ fromEndpoints: [{}], fromRequires: [PROD, { matchLabels: { id: 'x' } }] }] }],
    entries: [],
  },
  {
    name: 'do not extend a selector to other networks',
    rules: [
      {
        ingress: [{ fromEndpoints: [CLIENTS], fromRequires: [{ matchLabels: { 'weir:network': 'back' } }] }],
      },
    ],
    entries: [],
  },
  {
    name: 'with an empty selector match endpoints only',
    rules: [{ ingress: [{ fromEntities: ['host'] }, { fromEndpoints: [CLIENTS], fromRequires: [{}] }] }],
    entries: ['allow 257 0/0/0', 'allow 258 0/0/0'],
  },
  ...['host', 'world', 'world-ipv4', 'remote-node', 'init', 'unmanaged'].map((entity) => ({
    name: `exclude entity ${entity}`,
    rules: [{ ingress: [{ fromRequires: [PROD] }] }, { ingress: [{ fromEntities: [entity] }] }],
    entries: [],
  })),
  {
    name: 'exclude CIDRs',
    rules: [
      { ingress: [{ fromRequires: [PROD] }] },
      { ingress: [{ fromCIDR: ['192.0.2.0/24'] }, { fromCIDRSet: [{ cidr: '198.51.100.0/24' }] }] },
    ],
    entries: [],
  },
  ...['all', 'cluster'].map((entity) => ({
    name: `restrict entity ${entity} to matching endpoints`,
    rules: [{ ingress: [{ fromRequires: [PROD] }] }, { ingress: [{ fromEntities: [entity] }] }],
    entries: ['allow 258 0/0/0', 'allow 259 0/0/0'],
  })),
  {
    name: 'restrict an item without peer fields to matching endpoints',
    rules: [
      { ingress: [{ fromRequires: [PROD] }] },
      { ingress: [{ toPorts: [{ ports: [{ port: 80, protocol: 'TCP' }] }] }] },
    ],
    entries: ['allow 258 6/80/16', 'allow 259 6/80/16'],
  },
  {
    name: 'can match endpoints without known labels (init)',
    rules: [
      { ingress: [{ fromRequires: [{ matchLabels: { 'reserved:init': '' } }] }] },
      { ingress: [{ fromEntities: ['init', 'host'] }] },
    ],
    entries: ['allow 5 0/0/0'],
  },
  {
    name: 'do not affect the other direction',
    rules: [{ ingress: [{ fromRequires: [PROD] }], egress: [{ toEndpoints: [{}] }] }],
    entries: [`allow ${PEER_NETWORK} 0/0/0`],
  },
  {
    name: 'do not restrict deny rules',
    rules: [{ ingress: [{ fromRequires: [PROD] }], ingressDeny: [{ fromEndpoints: [CLIENTS] }] }],
    entries: ['deny 257 0/0/0', 'deny 258 0/0/0'],
  },
  {
    name: 'of rules for other endpoints have no effect',
    rules: [
      { endpointSelector: { matchLabels: { id: 'client' } }, ingress: [{ fromRequires: [PROD] }] },
      { ingress: [{ fromEndpoints: [{}] }] },
    ],
    entries: [`allow ${PEER_NETWORK} 0/0/0`],
  },
];

for (const { name, rules, entries } of REQUIRED) {
  test(`requirements (fromRequires) ${name}`, () => {
    assert.deepEqual(entriesOf(rules, WEB, [WEB, CLIENT, SAME_NETWORK, OTHER_NETWORK]), entries);
  });
}

test('thousands of ports give an entry each, and a deny for all of them gives one', () => {
  const ports = Array.from({ length: sized(2_000, 10_000) }, (_, at) => ({
    port: at * 2 + 1,
    protocol: 'TCP',
  }));
  assert.equal(entriesOf({ ingress: [{ toPorts: [{ ports }] }] }).length, ports.length);
  const denied = entriesOf({
    ingress: [{ toPorts: [{ ports }] }],
    ingressDeny: [{ fromEntities: ['all'] }],
  });
  assert.deepEqual(denied, ['deny 0 0/0/0']);
});

test('default deny applies per direction and depends on the policy mode', () => {
  const policy = compile(parsePolicy('{endpointSelector: {}, ingress: [{}]}', 'test'));
  const enforced = (mode: PolicyContext['mode'], subject = WEB): boolean[] => {
    const found = resolve(policy, subject, [], contextOf({ mode }));
    return [found.ingressEnforced, found.egressEnforced];
  };
  assert.deepEqual(enforced('default'), [true, false]);
  assert.deepEqual(enforced('always'), [true, true]);
  assert.deepEqual(enforced('never'), [false, false]);
  assert.deepEqual(enforced('never', { id: RESERVED.init, labels: ['reserved:init'] }), [true, true]);
});
