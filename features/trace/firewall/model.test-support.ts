/** Random rules for a host, and what the manual says about them. It uses nothing of policy/. */
import { isIPv6 } from 'node:net';
import * as fc from '../../../base/core/random.test-support.ts';
import { contains } from '../../../base/core/ranges.test-support.ts';

type Labels = Record<string, string>;

interface Item {
  fromCIDR?: string[];
  fromCIDRSet?: { cidr: string; except: readonly string[] }[];
  fromSets?: string[];
  fromEntities?: string[];
  fromEndpoints?: { matchLabels: Labels }[];
  toPorts?: { ports: { port: string; endPort?: number; protocol: string }[] }[];
  icmps?: { fields: { family: string; type: number }[] }[];
}

export interface ModelRule {
  nodeSelector: { matchLabels?: Labels };
  enableDefaultDeny?: { ingress: boolean };
  ingress: Item[];
  ingressDeny?: Item[];
}

/** `labels` makes it a container of the host. */
export type ModelClient = { address: string; isClusterHost?: true } | { labels: Labels };

export interface ModelPort {
  protocol: 'TCP' | 'UDP' | 'ICMP' | 'ICMPv6';
  port: number;
}

/** The label of the host that the rules are for. */
export const NODE_LABEL = 'role=edge';
export const OUTSIDE = [
  '198.51.100.1',
  '198.51.100.130',
  '198.51.100.200',
  '203.0.113.5',
  '2001:db8:100::1',
  '2001:db8:100:1::5',
  '2001:db8:200::9',
];
/** The addresses of the host's sets. */
export const SETS: Record<string, string[]> = {
  office: ['198.51.100.128/25', '2001:db8:100::/48'],
  home: ['203.0.113.5/32'],
};
export const PORTS = [7, 22, 2483, 8100, 8200, 8201];

const some = <T>(item: fc.Arbitrary<T>, maxLength = 2): fc.Arbitrary<T[]> =>
  fc.array(item, { minLength: 1, maxLength });
const cidr = fc.constantFrom(
  '0.0.0.0/0',
  '198.51.100.0/24',
  '198.51.100.128/25',
  '198.51.100.200/32',
  '203.0.113.0/24',
  '::/0',
  '2001:db8:100::/48',
  '2001:db8:100:1::/64',
);
const cidrWithHoles = fc.constantFrom(
  { cidr: '0.0.0.0/0', except: ['198.51.100.0/24'] },
  { cidr: '198.51.100.0/24', except: ['198.51.100.128/25'] },
  { cidr: '198.51.100.0/24', except: ['198.51.100.200/32', '198.51.100.0/30'] },
  { cidr: '::/0', except: ['2001:db8:100:1::/64'] },
  { cidr: '2001:db8::/32', except: ['2001:db8:100::/48'] },
);
const entity = fc.constantFrom('all', 'world', 'world-ipv4', 'world-ipv6', 'cluster', 'remote-node', 'host');
const labels = fc.constantFrom<Labels>({}, { role: 'a' }, { role: 'b' });
const peers: fc.Arbitrary<Item> = fc.oneof(
  fc.constant({}),
  fc.record({ fromCIDR: some(cidr) }),
  fc.record({ fromCIDRSet: some(cidrWithHoles) }),
  fc.record({ fromEntities: some(entity) }),
  fc.record({ fromEndpoints: some(fc.record({ matchLabels: labels })) }),
);
const range = fc.constantFrom<{ port: string; endPort?: number }>(
  ...PORTS.map((port) => ({ port: String(port) })),
  { port: '0' },
  { port: '1', endPort: 21 },
  { port: '7', endPort: 2483 },
  { port: '8100', endPort: 8200 },
  { port: '8101', endPort: 65_535 },
);
const port = fc
  .tuple(range, fc.constantFrom('TCP', 'UDP', 'ANY'))
  .map(([own, protocol]) => ({ ...own, protocol }));
const icmp = fc.constantFrom(
  { family: 'IPv4', type: 8 },
  { family: 'IPv6', type: 128 },
  { family: 'IPv4', type: 13 },
);
const ports: fc.Arbitrary<Item> = fc.oneof(
  { weight: 1, arbitrary: fc.constant({}) },
  { weight: 4, arbitrary: some(port).map((list) => ({ toPorts: [{ ports: list }] })) },
  { weight: 1, arbitrary: some(icmp).map((fields) => ({ icmps: [{ fields }] })) },
);
const item = fc.tuple(peers, ports).map(([from, to]): Item => ({ ...from, ...to }));
const selector = fc.constantFrom<ModelRule['nodeSelector']>(
  {},
  {},
  { matchLabels: { role: 'edge' } },
  { matchLabels: { role: 'other' } },
);

const itemWithSets = fc
  .tuple(some(fc.constantFrom(...Object.keys(SETS))), ports)
  .map(([fromSets, to]): Item => ({ fromSets, ...to }));

const rulesWith = (allowed: fc.Arbitrary<Item>): fc.Arbitrary<ModelRule[]> =>
  some(
    fc.record(
      {
        nodeSelector: selector,
        ingress: some(allowed, 3),
        ingressDeny: some(item.filter((each) => Object.keys(each).length > 0)),
        enableDefaultDeny: fc.constantFrom({ ingress: true }, { ingress: false }),
      },
      { requiredKeys: ['nodeSelector', 'ingress'] },
    ),
    3,
  );

export const hostRules = rulesWith(item);
/** For a host whose sets are those of `inSet`. */
export const hostRulesWithSets = rulesWith(fc.oneof(item, item, itemWithSets));

export function inSet(name: string, address: string): boolean {
  return (SETS[name] ?? []).some((each) => contains(each, address));
}

function isEntity(name: string, client: ModelClient): boolean {
  if (name === 'all') return true;
  if ('labels' in client) return name === 'cluster';
  const family = isIPv6(client.address) ? 'world-ipv6' : 'world-ipv4';
  // the two halves of the world are the CIDRs of their families
  return name === family || (client.isClusterHost ? ['cluster', 'remote-node'] : ['world']).includes(name);
}

function hasPeer(
  { fromCIDR, fromCIDRSet, fromSets, fromEntities, fromEndpoints, toPorts, icmps }: Item,
  client: ModelClient,
): boolean {
  if (fromSets) return 'address' in client && fromSets.some((name) => inSet(name, client.address));
  if (fromEntities) return fromEntities.some((name) => isEntity(name, client));
  if (fromEndpoints)
    return (
      'labels' in client &&
      fromEndpoints.some(({ matchLabels }) =>
        Object.entries(matchLabels).every(([key, value]) => client.labels[key] === value),
      )
    );
  const ranges = fromCIDRSet ?? fromCIDR?.map((each) => ({ cidr: each, except: [] }));
  if (ranges === undefined) return (toPorts ?? icmps) !== undefined;
  return (
    'address' in client &&
    ranges.some(
      (each) =>
        contains(each.cidr, client.address) && !each.except.some((hole) => contains(hole, client.address)),
    )
  );
}

/** With `isNamed`, the port 0 does not stand for all. */
function hasPort({ toPorts, icmps }: Item, to: ModelPort, isNamed = false): boolean {
  const family = { ICMP: 'IPv4', ICMPv6: 'IPv6', TCP: '', UDP: '' }[to.protocol];
  if (icmps)
    return icmps.some(({ fields }) => fields.some((each) => each.family === family && each.type === to.port));
  if (!toPorts) return !isNamed;
  const all = toPorts.flatMap((each) => each.ports);
  if (!isNamed && all.some((each) => each.port === '0' && each.protocol === 'ANY')) return true;
  return all
    .filter(({ protocol }) => family === '' && [to.protocol, 'ANY'].includes(protocol))
    .some(({ port: first, endPort = Number(first) }) =>
      first === '0' ? !isNamed : to.port >= Number(first) && to.port <= endPort,
    );
}

/** Whether a new connection passes the firewall of the host with `NODE_LABEL`. */
export function isAllowed(all: readonly ModelRule[], client: ModelClient, to: ModelPort): boolean {
  const rules = all.filter(({ nodeSelector }) => nodeSelector.matchLabels?.['role'] !== 'other');
  const [allows, denies] = [
    rules.flatMap((rule) => rule.ingress),
    rules.flatMap((rule) => rule.ingressDeny ?? []),
  ];
  const matches = (each: Item): boolean => hasPeer(each, client) && hasPort(each, to);
  const isSsh = to.protocol === 'TCP' && to.port === 22;
  if (isSsh && ![...allows, ...denies].some((each) => hasPort(each, to, true))) return true;

  if (denies.some(matches)) return false;
  return allows.some(matches) || rules.every((rule) => rule.enableDefaultDeny?.ingress === false);
}
