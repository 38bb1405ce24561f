/** The verdicts of Cilium's kinds for what only Kubernetes can resolve: ranges, entities, Services and named ports. */
import assert from 'node:assert/strict';
import test from 'node:test';
import type { Direction } from '../../../policy/index.ts';
import { HOST, OTHER_HOST, type Received, type TestNode } from './node.test-support.ts';
import { app, CONTAINER, DB, inShop, OTHER, shop, slice, WEB, WORLD } from './shop.test-support.ts';

const PEERS = [DB, OTHER, CONTAINER, HOST, OTHER_HOST, WORLD];
const API_SERVER = { endpointslices: [slice('default', 'kubernetes', WORLD)] };

/** Returns a node on which web has these sections. */
async function withWeb(sections: object, more: Record<string, Received[]> = {}): Promise<TestNode> {
  const node = shop();
  const policy = inShop('it', { endpointSelector: app('web'), ...sections });
  await node.set({ ciliumnetworkpolicies: [policy], ...more });
  assert.deepEqual(node.events, []);
  return node;
}

const peersOf = (node: TestNode, direction: Direction, port?: string): string[] =>
  PEERS.filter((peer) => node.allows(WEB, direction, peer, port));
const allBut = (...denied: string[]): string[] => PEERS.filter((peer) => !denied.includes(peer));

/** A peer without its prefix `from` or `to`, the peers that it allows, and those that it denies if they differ. */
const KINDS: [string, unknown, string[], string[]?][] = [
  ['CIDRSet', [{ cidr: '10.0.0.0/8' }, { cidr: '198.51.100.0/24' }], [WORLD]],
  ['Endpoints', [app('db')], [DB]],
  ['Entities', ['remote-node'], [OTHER_HOST]],
  ['Entities', ['kube-apiserver'], [WORLD]],
  ['Entities', ['cluster'], allBut(CONTAINER), PEERS],
];

for (const [direction, prefix] of [
  ['ingress', 'from'],
  ['egress', 'to'],
] as const)
  test(`each kind of peer allows and denies only its own ${direction}`, async () => {
    for (const [kind, value, allowed, denied = allowed] of KINDS) {
      const items = [{ [prefix + kind]: value }];
      const allowing = await withWeb({ [direction]: items }, API_SERVER);
      const probes = direction === 'ingress' ? [HOST] : [];
      const expected = PEERS.filter((peer) => [...allowed, ...probes].includes(peer));
      assert.deepEqual(peersOf(allowing, direction), expected, JSON.stringify(items));
      const all = [{ [`${prefix}Entities`]: ['all'] }];
      const denying = await withWeb({ [direction]: all, [`${direction}Deny`]: items }, API_SERVER);
      assert.deepEqual(peersOf(denying, direction), allBut(...denied), JSON.stringify(items));
    }
  });

test('a section with only deny rules closes its direction, unless enableDefaultDeny says otherwise', async () => {
  const [ingressDeny, egressDeny] = [[{ fromEndpoints: [app('db')] }], [{ toEndpoints: [app('db')] }]];
  const enableDefaultDeny = { ingress: false, egress: false };
  // the world reaches a pod only if a rule allows it
  const cases: [object, string[][]][] = [
    [{ ingressDeny }, [[HOST], PEERS]],
    [{ egressDeny }, [allBut(WORLD), []]],
    [{ ingressDeny, egressDeny, enableDefaultDeny }, [allBut(DB, WORLD), allBut(DB)]],
  ];
  for (const [sections, expected] of cases) {
    const node = await withWeb(sections);
    assert.deepEqual([peersOf(node, 'ingress'), peersOf(node, 'egress')], expected);
  }
});

test('a peer that resolves to nothing allows nothing, also with ports', async () => {
  const toPorts = [{ ports: [{ port: '80' }] }];
  const node = await withWeb({
    ingress: [{ fromEntities: ['kube-apiserver'], toPorts }],
    egress: [{ toEntities: ['kube-apiserver'], toPorts }],
  });
  assert.deepEqual([peersOf(node, 'ingress'), peersOf(node, 'egress')], [[HOST], []]);
});

test('an egress rule with a named port reaches only pods among its peers that declare the port', async () => {
  const cases: [object, string[]][] = [
    [{}, [DB]],
    [{ toEntities: ['world', 'all'] }, [DB]],
    [{ toEntities: ['cluster'] }, [DB]],
    [{ toEndpoints: [app('db')] }, [DB]],
    [{ toEndpoints: [app('web')] }, []],
    [{ toEntities: ['world'] }, []],
    [{ toCIDR: ['0.0.0.0/0'] }, []],
    [{ toCIDRSet: [{ cidr: '0.0.0.0/0' }] }, []],
  ];
  for (const [peers, reached] of cases) {
    const items = [{ ...peers, toPorts: [{ ports: [{ port: 'http' }] }] }];
    const allowing = await withWeb({ egress: items });
    const onPorts = ['TCP/8080', 'UDP/8080', 'TCP/80'].map((port) => peersOf(allowing, 'egress', port));
    assert.deepEqual(onPorts, [reached, [], []], JSON.stringify(peers));
    const denying = await withWeb({ egress: [{ toEntities: ['all'] }], egressDeny: items });
    assert.deepEqual(peersOf(denying, 'egress', 'TCP/8080'), allBut(...reached), JSON.stringify(peers));
  }
});

test('a named port has only the protocol of its rule, and a number beside it stays', async () => {
  const ports = [
    { port: 'http', protocol: 'UDP' },
    { port: '81', protocol: 'TCP' },
  ];
  const node = await withWeb({ egress: [{ toEndpoints: [{}], toPorts: [{ ports }] }] });
  assert.deepEqual(
    ['TCP/8080', 'UDP/8080', 'TCP/81'].map((port) => peersOf(node, 'egress', port)),
    [[], [], [DB]],
  );
});

test('toServices selects Services by name, namespace and labels, and follows their changes', async () => {
  const service = (namespace: string, name: string, tier: string): Received => ({
    metadata: { name, namespace, labels: { tier } },
    spec: {},
  });
  const [A, B, C] = ['203.0.113.1', '203.0.113.2', '203.0.113.3'];
  const endpointslices = [slice('shop', 'a', A), slice('shop', 'b', B), slice('other', 'a', C)];
  const services = [service('shop', 'a', 'x'), service('shop', 'b', 'y'), service('other', 'a', 'y')];
  const selector = { matchLabels: { tier: 'y' } };
  const cases: [object, string[]][] = [
    [{ k8sService: { serviceName: 'a', namespace: 'other' } }, [C]],
    [{ k8sService: { serviceName: 'a' } }, [A, C]],
    [{ k8sServiceSelector: { selector } }, [B, C]],
    [{ k8sServiceSelector: { selector, namespace: 'shop' } }, [B]],
  ];
  for (const [peer, expected] of cases) {
    const node = await withWeb({ egress: [{ toServices: [peer] }] }, { endpointslices });
    const reached = (): string[] => [A, B, C].filter((each) => node.allows(WEB, 'egress', each));
    await node.set({ services });
    assert.deepEqual(reached(), expected, JSON.stringify(peer));
    await node.set({ endpointslices: [] });
    assert.deepEqual(reached(), [], JSON.stringify(peer));
  }
});

test("an ipBlock matches this host by its own addresses, not by those of every host or the pods' gateway", async () => {
  const node = shop();
  for (const cidr of ['192.0.2.0/24', '127.0.0.0/8', 'fe80::/10', '10.1.0.0/16']) {
    const spec = { podSelector: {}, policyTypes: ['Egress'], egress: [{ to: [{ ipBlock: { cidr } }] }] };
    await node.set({ networkpolicies: [inShop('it', spec)] });
    assert.equal(node.allows(WEB, 'egress', HOST), cidr === '192.0.2.0/24', cidr);
  }
});
