/** The rules of one object, and the work that keeps them current. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { sketchOf } from '../../../base/core/sketch.test-support.ts';
import type { Rule } from '../../../policy/index.ts';
import { Expansion } from './expansion.ts';
import type { Facts } from './facts.ts';
import { isSameList, Translation } from './translation.ts';

const TOPIC = 'endpoints default/kubernetes';

/** Returns facts in which the API server has `world.servers`, and which count their lookups. */
function factsOf() {
  const world = { servers: [] as string[], lookups: 0, hasProxy: true };
  const facts = sketchOf<Facts>({
    addresses: () => ({ podSubnets: [], host: [] }),
    endpointsOf: (_, uses) => (world.lookups++, uses.add(TOPIC), world.servers),
  });
  return { world, facts };
}

function translate({ world, facts }: ReturnType<typeof factsOf>): Translation {
  const spec = { endpointSelector: {}, egress: [{ toEntities: ['kube-apiserver'] }] };
  return new Translation(
    { kind: 'CiliumNetworkPolicy', namespace: 'shop', name: 'it', uid: '', spec },
    { facts, requireProxy: () => assert.ok(world.hasProxy, 'no proxy') },
  );
}

function expand(sections: Partial<Rule>): Rule {
  return new Expansion('CiliumNetworkPolicy', [{ endpointSelector: {}, ...sections }], factsOf().facts)
    .rules[0]!;
}

test('an object is expanded again only for the facts that it uses', () => {
  const host = factsOf();
  const [translation, { world }] = [translate(host), host];
  world.servers = ['192.0.2.9'];
  assert.deepEqual(
    [translation.follow(new Set(['services'])), translation.retry(), world.lookups],
    [false, false, 1],
  );
  assert.deepEqual([translation.follow(new Set([TOPIC])), translation.follow()], [true, false]);
});

test('a retry reports a change if the proxy has come, or if the object was too large', () => {
  const host = factsOf();
  host.world.hasProxy = false;
  const translation = translate(host);
  translation.excess = 'it is too large';
  assert.deepEqual([translation.retry(), translation.retry()], [true, false]);
  Object.assign(host.world, { hasProxy: true, servers: ['192.0.2.9'] });
  assert.deepEqual([translation.retry(), translation.problem], [true, undefined]);
});

test('two lists are the same only if all their items are', () => {
  assert.deepEqual([isSameList([], []), isSameList([1, 2], [1, 3])], [true, false]);
});

test('an item becomes only those items that have peers', () => {
  const ranges = [{ cidr: '192.0.2.0/24' }];
  const { ingressDeny, egress } = expand({
    ingressDeny: [{ fromCIDRSet: ranges }, { fromEntities: ['world'] }],
    egress: [{ toCIDRSet: ranges }, { toEntities: ['world'] }],
  });
  assert.deepEqual(ingressDeny, [{ fromCIDRSet: ranges }, { fromEntities: ['world'] }]);
  assert.deepEqual(egress, [{ toCIDRSet: ranges }, { toEntities: ['world'] }]);
});

test("only a rule that closes ingress gets the item for kubelet's probes", () => {
  assert.deepEqual(
    [expand({ ingress: [] }).ingress, expand({ egress: [] }).ingress],
    [[{ fromEntities: ['host'] }], undefined],
  );
});

test('an item with an empty list of ports stays', () => {
  const egress = [{ toEndpoints: [{}], toPorts: [] }];
  assert.deepEqual(expand({ egress }).egress, egress);
});
