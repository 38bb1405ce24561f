/** Random lists in labels, in each form of peer, port and request, against the rules that the manual says they mean. */
import assert from 'node:assert/strict';
import test from 'node:test';
import { sized } from '../../base/core/long.test-support.ts';
import * as fc from '../../base/core/random.test-support.ts';
import { findDenial } from '../requests/denials.ts';
import { compile } from '../resolve/compile.ts';
import { decide } from '../resolve/decide.ts';
import { get } from '../resolve/egress-lists.test-support.ts';
import { contextOf, Identities } from '../resolve/identities.test-support.ts';
import { shareOpenNetwork } from '../resolve/isolation.ts';
import { model, type ModelPeer } from '../resolve/model.test-support.ts';
import { decideFilter } from '../resolve/request-entry.ts';
import { resolve } from '../resolve/resolve.ts';
import type { EgressItem, Entity, PortSpec, Protocol, Rule } from '../rule.ts';
import { OWN_ENTITIES } from '../own-entities.ts';
import { DeclaredRules } from './declared-rules.ts';
import { denyLabels } from './egress-deny.ts';
import { ENTITIES } from './peer-text.ts';
import { Presets } from './presets.ts';

const [SERVICE, PROJECT, TASK] = ['compose.service', 'compose.project', 'swarm.service.name'].map(
  (key) => `com.docker.${key}`,
) as [string, string, string];
const CONTEXT = { mode: 'default', open: [], closed: [] } as const;

const selecting = (...all: Record<string, string>[]): EgressItem => ({
  toEndpoints: all.map((matchLabels) => ({ matchLabels })),
});
const OF_SHOP = { [SERVICE]: 'db', [PROJECT]: 'shop' };
const PEERS: Record<string, EgressItem> = {
  ...Object.fromEntries(
    ENTITIES.filter((name) => !OWN_ENTITIES.includes(name)).map((name: Entity) => [
      name,
      { toEntities: [name] },
    ]),
  ),
  'host.docker.internal': { toEntities: ['host'] },
  db: selecting({ [SERVICE]: 'db' }, { [TASK]: 'db' }, { 'weir:name': 'db' }),
  'db@*': selecting({ [SERVICE]: 'db' }, { [TASK]: 'db' }, { 'weir:name': 'db' }),
  'db@shop': selecting(OF_SHOP),
  'role=api': selecting({ role: 'api' }),
  'weir:network=back': selecting({ 'weir:network': 'back' }),
  'weir:network=back+db@shop': selecting({ ...OF_SHOP, 'weir:network': 'back' }),
  'weir:network=back+role=api': selecting({ role: 'api', 'weir:network': 'back' }),
  'weir:cluster=*+role=api': selecting({ role: 'api' }),
  // this cluster has no name
  'weir:cluster=us+db': { toEndpoints: [] },
  '10.0.0.0/8': { toCIDR: ['10.0.0.0/8'] },
  '192.0.2.1': { toCIDR: ['192.0.2.1/32'] },
  '[fd00::]/8': { toCIDR: ['fd00::/8'] },
  '[2001:db8::1]': { toCIDR: ['2001:db8::1/128'] },
};
const NAMES: Record<string, EgressItem> = {
  'api.a.io': { toFQDNs: [{ matchName: 'api.a.io' }] },
  '*.a.io': { toFQDNs: [{ matchPattern: '*.a.io' }] },
  '**.io': { toFQDNs: [{ matchPattern: '**.io' }] },
};
/** Entries of `weir.egress` alone. */
const SITES: Record<string, EgressItem> = {
  '*': { toFQDNs: [{ matchPattern: '*' }] },
  '@sites': { toFQDNs: [{ matchName: 'www.a.io' }, { matchName: 'b.io' }] },
};
const PRESETS = new Presets([{ name: 'sites', path: 'sites.txt', text: 'www.a.io\nb.io' }]);
const PORTS: Record<string, Omit<PortSpec, 'protocol'>> = {
  '': { port: '0' },
  ':80': { port: '80' },
  ':81-8000': { port: '81', endPort: 8000 },
};

function listOf(peers: Record<string, EgressItem>, requests: string[]): fc.Arbitrary<[string, EgressItem[]]> {
  const parts = [Object.keys(peers), Object.keys(PORTS), ['', '', '/tcp', '/UDP', '/sctp'], requests];
  const item = fc
    .tuple(...parts.map((each) => fc.constantFrom(...each)))
    .map(([peer = '', port = '', protocol = '', request = '']): [string, EgressItem] => {
      if (['none', '@sites'].includes(peer) || port + protocol === '') return [peer, peers[peer]!];
      const hasRequest = request !== '' && port !== '' && ['', '/tcp'].includes(protocol);
      const given = hasRequest ? 'TCP' : protocol.slice(1).toUpperCase();
      const ports = (given === '' ? ['TCP', 'UDP'] : [given]).map((each) => ({
        ...PORTS[port]!,
        protocol: each as Protocol,
      }));
      return [peer + port + protocol + (hasRequest ? request : ''), { ...peers[peer], toPorts: [{ ports }] }];
    });
  return fc
    .tuple(fc.array(item, { minLength: 1, maxLength: 3 }), fc.constantFrom(', ', '\n'))
    .map(([items, separator]) => [
      items.map(([text]) => text).join(separator),
      items.map(([, meant]) => meant),
    ]);
}

const REQUESTS = ['', '', '', ' GET|PUT', ' /a{1,3}', ' POST /graphql query', ' produce', ' consume a|b'];
const { none: _, ...DENIED } = PEERS;
const lists = fc.record(
  {
    ingress: listOf(PEERS, REQUESTS),
    egress: listOf({ ...PEERS, ...NAMES, ...SITES }, REQUESTS.slice(0, 6)),
    'egress-deny': listOf({ ...DENIED, ...NAMES }, ['']),
  },
  { requiredKeys: [] },
);

const CONTAINERS = [{}, { role: 'api' }, OF_SHOP, { ...OF_SHOP, [PROJECT]: 'blog' }, { [TASK]: 'db' }];
const OTHERS: ModelPeer[] = [
  ...['front', 'back'].flatMap((network): ModelPeer[] => [
    ...CONTAINERS.map((labels): ModelPeer => ({
      kind: 'endpoint',
      labels: Object.entries<string>(labels).map(([key, value]) => ['container', key, value]),
      networks: [network],
    })),
    { kind: 'endpoint', labels: [['weir', 'name', 'db']], networks: [network] },
  ]),
  ...(['host', 'remote-node'] as const).map((name): ModelPeer => ({ kind: 'reserved', name })),
  ...['10.1.2.3', '192.0.2.1', '192.0.2.2', 'fd00::1', '2001:db8::1'].map((address): ModelPeer => ({
    kind: 'address',
    address,
  })),
  ...['api.a.io', 'www.a.io', 'b.io'].map((name): ModelPeer => ({
    kind: 'address',
    address: '203.0.113.1',
    name,
  })),
];
const FLOWS = (['ingress', 'egress'] as const).flatMap((direction) =>
  [6, 17, 132].flatMap((protocol) => [80, 81, 8000, 8001].map((port) => ({ direction, protocol, port }))),
);

/** The denial of a name on TCP port 80 includes that port of UDP. */
function withQuic(item: EgressItem): EgressItem[] {
  const isOfWeb = item.toPorts?.[0]?.ports.some(({ port, protocol }) => protocol === 'TCP' && port !== '81');
  const toPorts = [{ ports: [{ port: '80', protocol: 'UDP' as const }] }];
  return item.toFQDNs && isOfWeb ? [item, { ...item, toPorts }] : [item];
}

test('random lists in labels give the verdicts of the rules that they stand for', async () => {
  const property = fc.property(lists, (written) => {
    const { 'egress-deny': denied, ...allowed } = written;
    const { ingress, egress } = allowed;
    const labels = [
      ...Object.entries(allowed).map(([key, [text]]) => `container:weir.${key}=${text}`),
      ...denyLabels(denied ? { 'weir.egress-deny': denied[0] } : {}),
      'weir:network=front',
    ];
    const subject: ModelPeer = { kind: 'endpoint', labels: [], networks: ['front'] };
    const meant: Rule[] = [
      // the model reads the peer fields of both directions
      { ...(ingress && { ingress: ingress[1] }), ...(egress && { egress: egress[1] }) },
      { egressDeny: denied?.[1].flatMap(withQuic) ?? [], enableDefaultDeny: { egress: false } },
    ];
    const declared = new DeclaredRules({ mode: 'on', optionsOf: () => ({}), presets: PRESETS });
    const policy = compile(declared.of(labels));
    const [identities, world] = [new Identities(policy.cidrs, policy.names), contextOf(CONTEXT)];
    const [self, others] = [{ id: 1_000, labels }, OTHERS.map((peer) => identities.of(peer))];
    const { entries, requests } = resolve(policy, self, [...others, ...identities.ranges], world);
    for (const [at, peer] of OTHERS.entries())
      for (const flow of FLOWS) {
        const query = { ...flow, peer: others[at]!, sameNetwork: shareOpenNetwork(self, others[at]!, world) };
        const isAllowed: boolean = model(meant, { ...flow, subject, peer }, CONTEXT).reason === 0;
        const host = (peer.kind === 'address' && peer.name) || 'other';
        const denial = findDenial(decideFilter(requests, query)?.denied, get(host, '/'));
        assert.equal(
          decide(entries, query).verdict === 'allow' && denial === undefined,
          isAllowed,
          JSON.stringify({ flow, peer }),
        );
      }
  });
  await fc.assert(property, { numRuns: sized(60, 600) });
});
