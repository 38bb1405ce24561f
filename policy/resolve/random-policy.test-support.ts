/** Generates random rules, endpoints and packets. Uses few labels and addresses, so that rules often match. */
import * as fc from '../../base/core/random.test-support.ts';
import { nameSelector, NAMES, requestRules } from '../requests/random-requests.test-support.ts';
import type { ModelPacket, ModelPeer } from './model.test-support.ts';

const KEYS = [
  'id',
  'any:id',
  'container:id',
  'k8s:id',
  'role',
  'network',
  'weir:network',
  'weir:name',
  'reserved:init',
];
const NETWORKS = ['front', 'back', 'open1', 'open2'];
const valueFor = (key: string): fc.Arbitrary<string> =>
  key === 'weir:network'
    ? fc.constantFrom(...NETWORKS)
    : key === 'reserved:init'
      ? fc.constant('')
      : fc.constantFrom('a', 'b', 'front', '');

const expression = fc.constantFrom(...KEYS).chain((key) =>
  fc.oneof(
    fc.record({
      key: fc.constant(key),
      operator: fc.constantFrom('In', 'NotIn'),
      values: fc.array(valueFor(key), { minLength: 1, maxLength: 2 }),
    }),
    fc.record({ key: fc.constant(key), operator: fc.constantFrom('Exists', 'DoesNotExist') }),
  ),
);
const matchLabels = fc
  .uniqueArray(fc.constantFrom(...KEYS), { maxLength: 2 })
  .chain((keys) => fc.tuple(...keys.map((key) => valueFor(key).map((value) => [key, value] as const))))
  .map((pairs) => Object.fromEntries(pairs));
const selector = fc.oneof(
  { weight: 1, arbitrary: fc.constant({}) },
  { weight: 3, arbitrary: fc.record({ matchLabels }) },
  {
    weight: 2,
    arbitrary: fc.record(
      { matchLabels, matchExpressions: fc.array(expression, { maxLength: 2 }) },
      { requiredKeys: [] },
    ),
  },
);
const cidr = fc.constantFrom(
  '0.0.0.0/0',
  '10.0.0.0/8',
  '10.1.0.0/16',
  '10.1.2.0/24',
  '10.1.2.3/32',
  '192.0.2.0/24',
  '::/0',
  'fd00::/8',
  'fd00:1::/32',
  'fd00:1::5/128',
  '10.1.2.4',
);
const cidrRange = fc.constantFrom(
  { cidr: '10.0.0.0/8', except: ['10.1.0.0/16'] },
  { cidr: '10.0.0.0/8', except: ['10.1.2.3/32', '10.2.0.0/15'] },
  { cidr: '0.0.0.0/0', except: ['10.0.0.0/8', '192.0.2.0/25'] },
  { cidr: '::/0', except: ['fd00::/8'] },
  { cidr: '10.1.0.0/16' },
);
const entity = fc.constantFrom(
  'all',
  'world',
  'world-ipv4',
  'world-ipv6',
  'cluster',
  'host',
  'remote-node',
  'init',
  'health',
  'unmanaged',
  'kube-apiserver',
  'ingress',
  'none',
);
const protocol = fc.constantFrom('TCP', 'UDP', 'SCTP', 'ANY');
const port = fc.oneof(
  fc.record({ port: fc.constantFrom('80', 81, '443', '0', 'http', 'HTTPS', 'domain', '65535'), protocol }),
  fc.record({ port: fc.constantFrom('80', '0'), endPort: fc.constant(0) }, { requiredKeys: ['port'] }),
  fc.record({
    port: fc.constantFrom('1', '79', '80', '64'),
    endPort: fc.constantFrom(80, 81, 1023, 65535),
    protocol,
  }),
);
const toPorts = fc.array(fc.record({ ports: fc.array(port, { minLength: 1, maxLength: 3 }) }), {
  maxLength: 2,
});

const icmpType = fc.oneof(
  fc.record(
    { family: fc.constant('IPv4'), type: fc.constantFrom(0, 8, 'EchoRequest', 'echo', '3', 80) },
    { requiredKeys: ['type'] },
  ),
  fc.record({
    family: fc.constantFrom('IPv6', 'ipv6'),
    type: fc.constantFrom(128, 'EchoReply', 'PacketTooBig', 8),
  }),
);
const icmps = fc.array(fc.record({ fields: fc.array(icmpType, { minLength: 1, maxLength: 2 }) }), {
  maxLength: 2,
});
/** Ports, ICMP types, or neither. */
const portsOrTypes: fc.Arbitrary<object> = fc.oneof(
  { weight: 3, arbitrary: fc.record({ toPorts }) },
  { weight: 1, arbitrary: fc.record({ icmps }) },
  { weight: 3, arbitrary: fc.constant({}) },
);

function itemFor(direction: 'from' | 'to', traffic = portsOrTypes): fc.Arbitrary<object> {
  const lists = (arbitrary: fc.Arbitrary<unknown>): fc.Arbitrary<unknown[]> =>
    fc.array(arbitrary, { maxLength: 2 });
  const peers = fc.oneof(
    { weight: 4, arbitrary: fc.record({ [`${direction}Endpoints`]: lists(selector) }) },
    { weight: 1, arbitrary: fc.record({ [`${direction}CIDR`]: lists(cidr) }) },
    { weight: 1, arbitrary: fc.record({ [`${direction}CIDRSet`]: lists(cidrRange) }) },
    { weight: 2, arbitrary: fc.record({ [`${direction}Entities`]: lists(entity) }) },
    { weight: 1, arbitrary: fc.constant({}) },
  );
  return fc.tuple(peers, traffic).map(([peer, ports]) => ({ ...peer, ...ports }));
}

/** An item with fromRequires or toRequires, with or without a peer field. */
function requiringItemFor(direction: 'from' | 'to'): fc.Arbitrary<object> {
  const requires = fc.record({ [`${direction}Requires`]: fc.array(selector, { maxLength: 2 }) });
  const isPeerless = (item: object): boolean =>
    !Object.keys(item).some((name) => name.startsWith(direction + 'E') || name.startsWith(direction + 'C'));
  return fc
    .tuple(requires, itemFor(direction))
    .map(([required, item]) => (isPeerless(item) ? required : { ...item, ...required }));
}

const items = (direction: 'from' | 'to'): fc.Arbitrary<object[]> =>
  fc.array(
    fc.oneof(
      { weight: 6, arbitrary: itemFor(direction) },
      { weight: 1, arbitrary: requiringItemFor(direction) },
    ),
    { minLength: 1, maxLength: 2 },
  );
const denyItems = (direction: 'from' | 'to'): fc.Arbitrary<object[]> =>
  fc
    .array(itemFor(direction), { minLength: 1, maxLength: 2 })
    .filter((list) => list.every((item) => Object.keys(item).length > 0));

const SECTIONS = {
  ingress: items('from'),
  ingressDeny: denyItems('from'),
  egress: items('to'),
  egressDeny: denyItems('to'),
};
const enableDefaultDeny = fc.record({ ingress: fc.boolean(), egress: fc.boolean() }, { requiredKeys: [] });
const label = fc.oneof(
  fc.constantFrom('name=a', 'name=b', 'k8s:x'),
  fc.record(
    { key: fc.constant('name'), value: fc.constant('a'), source: fc.constant('k8s') },
    { requiredKeys: ['key'] },
  ),
);
const wideRule = fc
  .record(
    {
      endpointSelector: selector,
      ...SECTIONS,
      description: fc.constant('text'),
      log: fc.record({ value: fc.constantFrom('', 'audit') }),
      labels: fc.array(label, { maxLength: 2 }),
      enableDefaultDeny,
    },
    { requiredKeys: ['endpointSelector'] },
  )
  .filter((rule) => Object.keys(SECTIONS).some((name) => name in rule));
/** It has one section, so that its default deny is often for a direction without items, and selects many endpoints but not all. */
const narrowRule = fc
  .tuple(
    fc.record({ key: fc.constantFrom('id', 'role'), operator: fc.constantFrom('Exists', 'DoesNotExist') }),
    fc.record({ ingress: fc.boolean(), egress: fc.boolean() }),
    fc.oneof(...Object.entries(SECTIONS).map(([name, list]) => fc.record({ [name]: list }))),
  )
  .map(([condition, flags, section]) => ({
    endpointSelector: { matchExpressions: [condition] },
    enableDefaultDeny: flags,
    ...section,
  }));

/** It selects all endpoints and many peers, so that a rule decides on many connections. */
const broadRule = fc
  .tuple(
    fc.constantFrom(...Object.keys(SECTIONS)),
    fc.constantFrom<[string, unknown]>(['Endpoints', {}], ['Entities', 'all'], ['Entities', 'cluster']),
    portsOrTypes,
  )
  .map(([name, [field, peers], traffic]) => ({
    endpointSelector: {},
    [name]: [{ [`${name.startsWith('ingress') ? 'from' : 'to'}${field}`]: [peers], ...traffic }],
  }));

/** Rules before parsing, as a user writes them. They have nothing for which the datapath needs the agent or a proxy. */
export const rules: fc.Arbitrary<{ endpointSelector: object; ingress?: object[]; egress?: object[] }[]> =
  fc.array(fc.oneof({ weight: 3, arbitrary: wideRule }, { weight: 2, arbitrary: narrowRule }, broadRule), {
    maxLength: 5,
  });

const mode = fc.constantFrom(
  undefined,
  undefined,
  undefined,
  'required',
  'required',
  'disabled',
  'test-always-fail',
);

/** The same, and some items that allow peers have a mode of authentication. */
export const rulesWithAuthentication = fc
  .tuple(rules, fc.array(mode, { minLength: 20, maxLength: 20 }))
  .map(([all, modes]) => {
    let count = 0;
    const withMode = (item: object): object => {
      const value = modes[count++];
      const hasPeers = Object.keys(item).some((name) => !name.endsWith('Requires'));
      return value !== undefined && hasPeers ? { ...item, authentication: { mode: value } } : item;
    };
    return all.map((rule) => ({
      ...rule,
      ...(rule.ingress && { ingress: rule.ingress.map(withMode) }),
      ...(rule.egress && { egress: rule.egress.map(withMode) }),
    }));
  });

const few = <T>(item: fc.Arbitrary<T>): fc.Arbitrary<T[]> => fc.array(item, { minLength: 1, maxLength: 2 });
const tcpPort = fc.constantFrom<object>(
  { port: '80' },
  { port: 'https', protocol: 'TCP' },
  { port: 80, endPort: 443 },
);
const withRequests = fc
  .tuple(few(tcpPort), requestRules)
  .map(([ports, requests]) => ({ toPorts: [{ ports, ...requests }] }));
const withDns = few(nameSelector).map((dns) => ({ toPorts: [{ ports: [{ port: '53' }], rules: { dns } }] }));
const requestItemFor = (direction: 'from' | 'to'): fc.Arbitrary<object> =>
  fc.oneof(withRequests, itemFor(direction, withRequests));
const toServices = [{ k8sService: { serviceName: 'kube-dns', namespace: 'kube-system' } }];
const proxiedEgress = fc.oneof(
  { weight: 4, arbitrary: requestItemFor('to') },
  {
    weight: 4,
    arbitrary: fc
      .tuple(few(nameSelector), fc.oneof(portsOrTypes, withRequests))
      .map(([toFQDNs, traffic]) => ({ toFQDNs, ...traffic })),
  },
  { weight: 1, arbitrary: itemFor('to', withDns) },
  { weight: 1, arbitrary: fc.oneof(withDns, fc.constant({})).map((traffic) => ({ toServices, ...traffic })) },
);
const proxiedRule = fc.record({
  endpointSelector: fc.oneof(fc.constant({}), fc.constant({}), selector),
  ingress: few(requestItemFor('from')),
  egress: few(proxiedEgress),
  enableDefaultDeny,
});

const ownEntityRule = fc.record({
  endpointSelector: fc.constant({}),
  ingress: fc.subarray([{ fromEntities: ['hidden'] }, { fromEntities: ['broadcast', 'internet'] }], {
    minLength: 1,
  }),
  egress: fc
    .tuple(portsOrTypes)
    .map(([ports]) => [{ toEntities: ['internet'], ...ports }, { toEntities: ['broadcast'] }]),
});

/** Rules for containers in the whole language: also with DNS names, DNS rules, rules on requests and weir's own entities. */
export const wholeRules: fc.Arbitrary<object[]> = fc
  .tuple(
    rulesWithAuthentication,
    few(proxiedRule),
    fc.oneof({ weight: 4, arbitrary: fc.constant([]) }, fc.tuple(ownEntityRule)),
  )
  .map(([plain, proxied, own]) => [...plain.slice(0, 2), ...proxied, ...own]);

/** A rule for all endpoints that only denies. */
export const denyingRule: fc.Arbitrary<object> = fc.record({
  endpointSelector: fc.constant({}),
  ingressDeny: SECTIONS.ingressDeny,
  egressDeny: fc.oneof({ weight: 5, arbitrary: SECTIONS.egressDeny }, fc.constant([{ toServices }])),
  enableDefaultDeny,
});

const endpoint: fc.Arbitrary<ModelPeer> = fc.record({
  kind: fc.constant('endpoint' as const),
  labels: fc.uniqueArray(
    fc.oneof(
      {
        weight: 6,
        arbitrary: fc.tuple(
          fc.constantFrom('container', 'k8s'),
          fc.constantFrom('id', 'role', 'network'),
          fc.constantFrom('a', 'b', 'front', ''),
        ),
      },
      { weight: 1, arbitrary: fc.tuple(fc.constant('weir'), fc.constant('name'), fc.constantFrom('a', 'b')) },
    ),
    { maxLength: 3, selector: (label) => label.slice(0, 2).join(':') },
  ),
  networks: fc.uniqueArray(fc.constantFrom(...NETWORKS), { maxLength: 2 }),
});
const init = fc.constant<ModelPeer>({ kind: 'init' });
const external: fc.Arbitrary<ModelPeer> = fc.oneof(
  fc.record({
    kind: fc.constant('reserved' as const),
    name: fc.constantFrom(
      'host' as const,
      'world',
      'remote-node',
      'health',
      'unmanaged',
      'kube-apiserver',
      'ingress',
    ),
  }),
  fc.record({
    kind: fc.constant('address' as const),
    address: fc.constantFrom(
      '10.1.2.3',
      '10.1.2.4',
      '10.1.9.9',
      '10.2.0.1',
      '192.0.2.7',
      '192.0.2.200',
      '203.0.113.1',
      'fd00:1::5',
      'fd00:1::6',
      'fd77::1',
      '2001:db8::1',
    ),
  }),
);

export const subject = fc.oneof({ weight: 9, arbitrary: endpoint }, { weight: 1, arbitrary: init });
/** Endpoints on the same networks, which differ only in their labels. */
export const neighbours = fc
  .tuple(
    fc.uniqueArray(fc.constantFrom(...NETWORKS), { maxLength: 2 }),
    fc.array(endpoint, { minLength: 3, maxLength: 6 }),
  )
  .map(([networks, all]) =>
    all.map((each): ModelPeer => ({ ...each, ...(each.kind === 'endpoint' && { networks }) })),
  );
/** An address to which a name has resolved. */
export const namedAddress: fc.Arbitrary<ModelPeer> = fc.record({
  kind: fc.constant('address' as const),
  address: fc.constantFrom('10.1.2.3', '203.0.113.1', 'fd00:1::6'),
  name: fc.constantFrom(...NAMES),
});
export const peer = fc.oneof(
  { weight: 4, arbitrary: endpoint },
  { weight: 1, arbitrary: init },
  { weight: 4, arbitrary: external },
);
export const flow: fc.Arbitrary<Pick<ModelPacket, 'direction' | 'protocol' | 'port'>> = fc.record({
  direction: fc.constantFrom('ingress', 'egress'),
  protocol: fc.constantFrom(6, 17, 132, 1, 58),
  port: fc.constantFrom(0, 1, 3, 8, 53, 79, 80, 81, 82, 128, 129, 443, 1023, 1024, 65535),
});
export const context = fc.record({
  mode: fc.constantFrom('default' as const, 'default', 'always', 'never'),
  open: fc.constant(['open1', 'open2']),
  closed: fc.constantFrom([], ['back']),
});
