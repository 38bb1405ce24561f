import assert from 'node:assert/strict';
import test from 'node:test';
import { sized } from '../../base/core/long.test-support.ts';
import * as fc from '../../base/core/random.test-support.ts';
import { RESERVED } from '../../base/identity/index.ts';
import { parsePolicy } from '../parse/parse.ts';
import type { RequestFilter } from '../requests/filter.ts';
import type { EgressItem, IngressItem, PortRule, Rule } from '../rule.ts';
import { compile } from './compile.ts';
import { decide, type Query } from './decide.ts';
import { Identities, contextOf } from './identities.test-support.ts';
import { type Peer, shareOpenNetwork } from './isolation.ts';
import { type ModelContext, type ModelPacket, model } from './model.test-support.ts';
import * as random from './random-policy.test-support.ts';
import { decideFilter } from './request-entry.ts';
import { resolve } from './resolve.ts';

type Item = IngressItem & EgressItem;

const REQUESTS: Partial<PortRule>[] = [
  {},
  { rules: { http: [{ path: '/a' }] } },
  { rules: { http: [{ path: '/b' }, { method: 'GET' }] } },
  { rules: { http: [{}] } },
  { rules: { kafka: [{ topic: 't' }] } },
  { serverNames: ['example.com'] },
];

/** Random rules that mostly select every endpoint, with rules on requests and layers. */
const rulesWithRequests = fc
  .tuple(random.rules, random.rules, fc.iterator(fc.nat(599), { minLength: Infinity }))
  .map(([some, more, numbers]) => {
    const pick = <T>(list: T[]): T => list[Number(numbers.next().value) % list.length] as T;
    const withRequests = (items: Item[] = []): Item[] =>
      items.map(({ toPorts, ...item }) => ({
        ...item,
        ...(toPorts && { toPorts: toPorts.map((rule) => ({ ...rule, ...pick(REQUESTS) })) }),
      }));
    return parsePolicy(JSON.stringify([...some, ...more]), 'random').map((rule): Rule => ({
      ...rule,
      endpointSelector: pick([{}, {}, rule.endpointSelector ?? {}]),
      ingress: withRequests(rule.ingress),
      egress: withRequests(rule.egress),
      ...pick([{}, {}, { layer: 'labels' }, { layer: 'network' }]),
    }));
  });

/** Returns the port rules of a layer that allow a packet, by asking the model about each one alone. */
function allowing(
  rules: Rule[],
  packet: ModelPacket,
  context: ModelContext,
  layer = '',
): [number, PortRule][] {
  const { direction } = packet;
  const own = rules.filter((rule) => (rule.layer ?? '') === layer);
  const requirements = own.map((rule) => ({
    endpointSelector: rule.endpointSelector ?? {},
    [direction]: rule[direction]?.map(({ fromRequires, toRequires }: Item) => ({ fromRequires, toRequires })),
  }));
  const allows = ({ endpointSelector = {} }: Rule, item: Item): boolean =>
    model([{ endpointSelector, [direction]: [item] }, ...requirements], packet, context).because.includes(1);
  return own.flatMap((rule) =>
    (rule[direction] ?? []).flatMap((item) => {
      const parts = item.toPorts?.length
        ? item.toPorts.map((each) => ({ ...item, toPorts: [each] }))
        : [item];
      return parts
        .filter((part) => allows(rule, part))
        .map((part): [number, PortRule] => [rules.indexOf(rule) + 1, part.toPorts?.[0] ?? { ports: [] }]);
    }),
  );
}

function expectedFilter(rules: Rule[], packet: ModelPacket, context: ModelContext): object | undefined {
  const layers = ['', 'labels', 'network'].flatMap((layer) => {
    const found = allowing(rules, packet, context, layer).map(([rule, { rules: lists, serverNames }]) => {
      const kind = lists?.http ? 'http' : lists?.kafka ? 'kafka' : serverNames && 'tls';
      const matches: unknown[] = lists?.http ?? lists?.kafka ?? serverNames ?? [];
      return {
        kind,
        clauses: matches.map((match) => ({ rule, match, ...(kind === 'tls' && { isTlsOnly: true }) })),
      };
    });
    const kind = [undefined, 'http', 'kafka', 'tls'].filter((each) =>
      found.some((one) => one.kind === each),
    )[0];
    const clauses = found.flatMap((one) => (one.kind === kind ? one.clauses : []));
    return kind === undefined ? [] : { kind, clauses, isLimit: layer !== '' };
  });
  const kind = (layers.find((layer) => layer.kind !== 'tls') ?? layers[0])?.kind;
  if (kind === undefined) return undefined;
  const isMixed = layers.some((layer) => layer.kind !== kind);
  const limits = packet.direction === 'egress' ? layers.filter(({ isLimit }) => isLimit).length : 0;
  return {
    kind,
    layers: isMixed ? [[]] : layers.map(({ clauses }) => clauses),
    ...(limits > 0 && { limits }),
  };
}

test('lookups give the same filters as the model, whether peers are resolved together or one by one', async () => {
  let filtered = 0;
  const peersOf = fc.array(random.peer, { minLength: 1, maxLength: 4 });
  await fc.assert(
    fc.property(
      rulesWithRequests,
      random.subject,
      peersOf,
      random.context,
      (rules, subject, peers, context) => {
        const policy = compile(rules);
        const identities = new Identities(policy.cidrs);
        const [self, world] = [identities.of(subject), contextOf(context)];
        const all = [...peers.map((peer) => identities.of(peer)), ...identities.ranges];
        const { requests } = resolve(policy, self, all, world);
        const apart = [[], ...all.map((peer) => [peer])].flatMap(
          (some) => resolve(policy, self, some, world).requests,
        );
        const texts = (list: object[]): Set<string> => new Set(list.map((entry) => JSON.stringify(entry)));
        assert.deepEqual(texts(apart), texts(requests));
        for (const peer of peers) {
          const other = identities.of(peer);
          const sameNetwork = shareOpenNetwork(self, other, world);
          for (const direction of ['ingress', 'egress'] as const) {
            for (const port of [53, 79, 80, 81, 443, 1024, 65535]) {
              const flow = { direction, protocol: 6, port };
              const found = decideFilter(requests, { ...flow, peer: other, sameNetwork });
              assert.deepEqual(found, expectedFilter(rules, { ...flow, subject, peer }, context));
              if (found !== undefined) filtered++;
            }
          }
        }
      },
    ),
    { numRuns: sized(25, 200) },
  );
  assert.ok(filtered > sized(6, 50), `one-sided test: ${filtered} connections with a filter`);
});

const WEB: Peer = { id: 300, labels: ['container:id=web', 'weir:network=front'] };
const CLIENT: Peer = { id: 301, labels: ['container:id=client', 'weir:network=front'] };
const RANGE: Peer = { id: 0x100_0001, labels: [], cidr: '10.0.0.0/8' };
const QUERY: Query = { direction: 'ingress', peer: CLIENT, sameNetwork: true, protocol: 6, port: 80 };

function get(path: string): PortRule[] {
  return [{ ports: [{ port: '80', protocol: 'ANY' }], rules: { http: [{ path }] } }];
}

function resolved(ingress: IngressItem[], more: Partial<Rule> = {}): ReturnType<typeof resolve> {
  const policy = compile([{ endpointSelector: {}, ingress, ...more }]);
  return resolve(policy, WEB, [CLIENT, RANGE], contextOf({ mode: 'default' }));
}

function pathsOf(filter: RequestFilter | undefined): unknown[] | undefined {
  return filter?.kind === 'http' ? filter.layers.flat().map(({ match }) => match.path) : undefined;
}

test('another host gets the rules for its address and for remote-node, and not those for the world', () => {
  const { requests } = resolved([
    { fromCIDR: ['10.0.0.0/8'], toPorts: get('/range') },
    { fromEntities: ['remote-node'], toPorts: get('/node') },
    { fromEntities: ['world'], toPorts: get('/world') },
  ]);
  const paths = (peer: Peer): unknown =>
    pathsOf(decideFilter(requests, { ...QUERY, peer, sameNetwork: false }));
  const node = { id: RESERVED['remote-node'], labels: [] };
  assert.deepEqual(paths({ ...node, range: RANGE.id }), ['/range', '/node']);
  assert.deepEqual(paths(node), ['/node']);
  assert.deepEqual(paths(RANGE), ['/range', '/world']);
});

test('rules for the network apply only to connections over that network', () => {
  const { requests } = resolved([
    { fromEndpoints: [{ matchLabels: { id: 'client' } }], toPorts: get('/own') },
    { fromEndpoints: [{}] },
  ]);
  assert.equal(decideFilter(requests, QUERY), undefined);
  assert.deepEqual(pathsOf(decideFilter(requests, { ...QUERY, sameNetwork: false })), ['/own']);
});

test('rules on requests apply without default deny', () => {
  const { requests } = resolved([{ toPorts: get('/a') }], { enableDefaultDeny: { ingress: false } });
  assert.deepEqual(pathsOf(decideFilter(requests, QUERY)), ['/a']);
});

test('a port rule with rules on requests allows no UDP, which would go around the proxy', () => {
  const { entries } = resolved([{ toPorts: get('/a') }]);
  assert.equal(decide(entries, QUERY).verdict, 'allow');
  assert.equal(decide(entries, { ...QUERY, protocol: 17 }).verdict, 'deny');
});

test('layers with server names and HTTP rules on one port deny HTTP too', () => {
  const names = { ports: [{ port: '80', protocol: 'TCP' as const }], serverNames: ['example.com'] };
  const policy = compile([
    { endpointSelector: {}, ingress: [{ toPorts: [names] }] },
    { endpointSelector: {}, ingress: [{ toPorts: get('/a') }], layer: 'labels' },
  ]);
  const { requests } = resolve(policy, WEB, [CLIENT], contextOf({ mode: 'default' }));
  assert.deepEqual(decideFilter(requests, QUERY), { kind: 'http', layers: [[]] });
});

test('a subject without rules on requests has no request entries', () => {
  assert.deepEqual(resolved([{ fromEndpoints: [{}] }]).requests, []);
});
