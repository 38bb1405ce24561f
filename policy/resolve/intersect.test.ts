import assert from 'node:assert/strict';
import test from 'node:test';
import { sized } from '../../base/core/long.test-support.ts';
import * as fc from '../../base/core/random.test-support.ts';
import { RESERVED } from '../../base/identity/index.ts';
import { parsePolicy } from '../parse/parse.ts';
import type { Rule } from '../rule.ts';
import { compile } from './compile.ts';
import { decide, type Query } from './decide.ts';
import { contextOf, Identities } from './identities.test-support.ts';
import { type Peer, type PolicyContext, shareOpenNetwork } from './isolation.ts';
import type { ModelPeer } from './model.test-support.ts';
import * as random from './random-policy.test-support.ts';
import { resolve, SubjectPolicy } from './resolve.ts';

const LAYERS = ['network sandbox', 'labels'];

type FlowKey = 'direction' | 'protocol' | 'port';

function parse(texts: unknown): Rule[] {
  return parsePolicy(JSON.stringify(texts), 'random');
}

/**
 * Returns the ways in which a peer can connect: over a network of both or by another address, and to a published port or
 * not. For a peer in an address range, also as another host of the cluster.
 */
function queriesOf(self: Peer, peer: Peer, context: PolicyContext): Omit<Query, FlowKey>[] {
  const host = { id: RESERVED['remote-node'], labels: ['reserved:remote-node'], range: peer.id };
  const peers = peer.cidr === undefined ? [peer] : [peer, host];
  const networks = shareOpenNetwork(self, peer, context) ? [true, false] : [false];
  return peers.flatMap((each) =>
    networks.flatMap((sameNetwork) =>
      [true, false].map((published) => ({ peer: each, sameNetwork, published })),
    ),
  );
}

test('a connection needs the other rules and each restricting source that turns on default deny', async () => {
  const seen = { allowed: 0, restricted: 0 };
  const base = fc.oneof(fc.constant([]), random.rules);
  const policies = fc.tuple(base, random.rules, random.rules);
  const situation = fc.record({ subject: random.subject, context: random.context });
  const flows = fc.array(random.flow, { minLength: 1, maxLength: 6 });
  const peers = fc.array(random.peer, { minLength: 1, maxLength: 6 });
  await fc.assert(
    fc.property(policies, peers, flows, situation, (texts, models, packets, { subject, context }) => {
      const [base = [], ...layers] = texts.map(parse);
      const layered = layers.map((rules, at) => rules.map((rule) => ({ ...rule, layer: LAYERS[at]! })));
      const policy = compile([...base, ...layered.flat()]);
      const identities = new Identities(policy.cidrs);
      const policyContext = contextOf(context);
      const self = identities.of(subject);
      const all = [...models.map((peer) => identities.of(peer)), ...identities.ranges];
      const entriesOf = (rules: Rule[]) => {
        const alone = compile(rules);
        return resolve({ ...policy, rules: alone.rules }, self, all, policyContext).entries;
      };
      const together = entriesOf([...base, ...layered.flat()]);
      const alone = entriesOf(base);
      for (const { direction, protocol, port } of packets) {
        const enforcing = layers.filter((rules) =>
          new SubjectPolicy(compile(rules), self, all, policyContext).rules.some(
            ({ enforces }) => enforces[direction],
          ),
        );
        const restricting = enforcing.map(entriesOf);
        for (const query of models.flatMap((model) => queriesOf(self, identities.of(model), policyContext))) {
          const flow = { direction, protocol, port, ...query };
          const isAllowed = (entries: typeof alone): boolean => decide(entries, flow).verdict === 'allow';
          const expected = [alone, ...restricting].every(isAllowed);
          assert.equal(isAllowed(together), expected, JSON.stringify(flow));
          if (expected) seen.allowed++;
          else if (isAllowed(alone)) seen.restricted++;
        }
      }
    }),
    { numRuns: sized(40, 200) },
  );
  assert.ok(Math.min(seen.allowed, seen.restricted) > sized(20, 100), JSON.stringify(seen));
});

const RANGE = '10.0.0.0/8';
const web: ModelPeer = { kind: 'endpoint', labels: [['container', 'id', 'web']], networks: ['front'] };
const limited = [
  {
    name: 'an endpoint allowed by a restriction connects only over a network of both',
    rule: undefined,
    restriction: { fromEndpoints: [{ matchLabels: { id: 'web' } }] },
    peer: web,
    allowed: ['endpoint on the network'],
  },
  {
    name: 'a range restricts the world to addresses outside',
    rule: { fromEntities: ['world'] },
    restriction: { fromCIDR: [RANGE] },
    peer: { kind: 'address' as const, address: '10.1.2.3' },
    allowed: ['address outside'],
  },
  {
    name: 'a range restricts the cluster to other hosts',
    rule: { fromEntities: ['cluster'] },
    restriction: { fromCIDR: [RANGE] },
    peer: { kind: 'address' as const, address: '10.1.2.3' },
    allowed: ['host of the cluster'],
  },
];
for (const { name, rule, restriction, peer, allowed } of limited) {
  test(name, () => {
    const ruleOf = (item: object) => [{ endpointSelector: {}, ingress: [item] }];
    const base = rule === undefined ? [] : parse(ruleOf(rule));
    const policy = compile([
      ...base,
      ...parse(ruleOf(restriction)).map((each) => ({ ...each, layer: 'labels' })),
    ]);
    const identities = new Identities(policy.cidrs);
    const context = contextOf({ mode: 'default' });
    const self = identities.of({ ...web, labels: [['container', 'id', 'db']] });
    const other = identities.of(peer);
    const { entries } = resolve(policy, self, [self, other, ...identities.ranges], context);
    const found = queriesOf(self, other, context)
      .filter(({ published }) => published !== true)
      .filter(
        (query) =>
          decide(entries, { direction: 'ingress', protocol: 6, port: 80, ...query }).verdict === 'allow',
      )
      .map((query) => describe(query));
    assert.deepEqual(found, allowed);
  });
}

function describe({ peer, sameNetwork }: Omit<Query, FlowKey>): string {
  if (peer.range !== undefined) return 'host of the cluster';
  if (peer.cidr !== undefined) return 'address outside';
  return sameNetwork ? 'endpoint on the network' : 'endpoint by another address';
}
