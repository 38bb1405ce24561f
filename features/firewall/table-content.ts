/** The content of the table `inet weir-firewall`. Pure functions. */
import { ipFamily, parseCidr } from '../../base/core/index.ts';
import { nft, type NftChain, type NftSet, type TableContent } from '../../base/kernel/index.ts';
import { masqueradeRanges, OWN_DEVICES, PUBLISHED } from '../../network/datapath/index.ts';
import {
  hasAllPorts,
  type HostClient,
  type HostEntry,
  type HostPolicy,
  type HostPorts,
  type HostVerdict,
} from '../../policy/index.ts';
import { kernelSet, type SetLookup } from './address-sets.ts';
import { portSet, sourceSet } from './interval-sets.ts';
import { NFLOG_GROUP } from './nflog-group.ts';

const ICMP_PROTOCOLS: readonly number[] = [1, 58];

export interface TableFacts {
  policy: HostPolicy;
  sets: SetLookup;
  /** Denied packets are logged and counted, but pass. */
  isAudit: boolean;
  /** Addresses of the other hosts of the cluster. */
  clusterHosts: readonly string[];
  /** Devices that begin with `br-`, but are not Docker's. */
  ownBridges: readonly string[];
  masqueradePorts: nft.PortRange;
}

/** The chains that count denied packets. They never change, so their counters outlast changes of the rules. */
export const COUNTING_CHAINS = ['dropped', 'audited'] as const;

const TO_DROPPED = nft.goTo(COUNTING_CHAINS[0]);
const [TCP, UDP, SCTP] = [6, 17, 132];
/** The priority after connection tracking, and before any destination is translated. */
const BEFORE_DNAT = -150;
/** @limit policy | new connections that the host firewall denies and that become flows, each second for each rule | Further ones are only counted. */
const LOGGED_NEW = 100;
/** The limit for logging packets of open connections. It is separate, so that one stream does not hide new clients. */
const LOGGED_OTHERS = 10;

function udp(field: nft.Field, port: number): nft.Term {
  return [...nft.protocol(UDP), ...nft.ports(field, { first: port, last: port })];
}

function to(text: string): nft.Term {
  const cidr = parseCidr(text);
  return [...nft.ipVersion(cidr.family), ...nft.within(nft.DESTINATION, cidr)];
}

/** The rules for packets that need no verdict here. The programs have decided on what arrives on weir's devices. */
const EXEMPT: readonly nft.Rule[] = [
  [nft.isReply, nft.accept],
  [nft.input('lo'), nft.accept],
  [nft.input(OWN_DEVICES), nft.accept],
];

const HOOKED: readonly NftChain[] = [
  {
    name: 'prerouting',
    base: { hook: 'prerouting', type: 'filter', priority: BEFORE_DNAT },
    rules: [
      ...EXEMPT,
      [nft.isLocal(nft.DESTINATION), nft.goTo('to-host')],
      [nft.isOfInputDevice, nft.goTo('to-host')], // an address in a VRF
      [nft.hasLabel(PUBLISHED), nft.goTo('to-host')], // a floating address that the host has given up
    ],
  },
  // With br_netfilter, prerouting also sees the broadcasts that a bridge only passes between its ports.
  {
    name: 'input',
    base: { hook: 'input', type: 'filter', priority: BEFORE_DNAT },
    rules: [
      [nft.protocol(TCP), nft.accept], // has no groups, and the lookup of a route is slow
      [nft.isReply, nft.accept],
      [nft.isLocal(nft.DESTINATION), nft.accept],
      ...[to('224.0.0.0/4'), to('ff00::/8'), nft.isTo('broadcast'), nft.isTo('anycast')].map((group) => [
        group,
        nft.goTo('to-group'),
      ]),
    ],
  },
  {
    name: 'to-group',
    rules: [
      ...EXEMPT,
      [nft.isLocal(nft.SOURCE), nft.accept], // the host receives its own broadcasts
      [to('224.0.0.251'), udp(nft.PORT, 5353), nft.accept],
      [to('ff02::fb'), udp(nft.PORT, 5353), nft.accept],
      [nft.goTo('to-host')],
    ],
  },
];

const DOCKER_BRIDGES = ['docker0', 'docker_gwbridge', 'br-+'];

/**
 * Returns the chains for containers on Docker's bridges. Docker also opens a published port on the container's own
 * address: in its gateway mode `routed`, and always before version 28. A bridge that it creates while the agent is
 * stopped must be closed too, so these are no list of devices.
 */
function bridgeChains({ ownBridges }: TableFacts): NftChain[] {
  const toBridge = nft.goTo('to-docker-bridge');
  return [
    {
      name: 'forward',
      base: { hook: 'forward', type: 'filter', priority: BEFORE_DNAT },
      rules: [
        ...EXEMPT,
        [nft.status('dnat'), nft.accept],
        ...ownBridges.map((name) => [nft.output(name), nft.accept]),
        ...ownBridges.map((name) => [nft.input(name), toBridge]),
        ...DOCKER_BRIDGES.map((name) => [nft.input(name), nft.accept]),
        [toBridge],
      ],
    },
    {
      name: 'to-docker-bridge',
      rules: DOCKER_BRIDGES.map((name) => [nft.output(name), nft.goTo('to-host')]),
    },
  ];
}

/**
 * The rules for what always passes: errors about connections, connections that a helper expects, and replies of DHCP,
 * which conntrack cannot match.
 */
const ALWAYS: readonly nft.Rule[] = [
  [nft.state('related'), nft.accept],
  [nft.status('expected'), nft.accept],
  [udp(nft.PORT, 68), nft.ports(nft.SOURCE_PORT, { first: 67, last: 67 }), nft.ipVersion(4), nft.accept],
  [udp(nft.PORT, 546), to('fe80::/10'), nft.accept],
];

export function firewallTable(facts: TableFacts): TableContent {
  const { policy, clusterHosts } = facts;
  const clients: HostClient[] =
    clusterHosts.length > 0 ? ['world', 'remote-node', 'remote-container'] : ['world'];
  const entries = policy.entries
    .filter((entry) => clients.some((client) => entry.clients.includes(client)))
    .map((entry) => ({ ...entry, matches: entryMatches(entry, facts.sets) }));
  const chainOf = (client: HostClient): NftChain => {
    const rules = entries
      .filter((entry) => entry.clients.includes(client))
      .flatMap(({ matches, verdict }) => matches.map(({ terms }) => [...terms, verdictTerm(verdict)]));
    return { name: `from-${client}`, rules: [...rules, [verdictTerm(policy.otherwise)]] };
  };
  const sets = entries.flatMap(({ matches }) => matches.flatMap((match) => match.sets));
  const sorting = sortingChains(facts);
  return {
    sets: [...sorting.sets, ...new Map(sets.map((set) => [set.name, set])).values()],
    chains: [
      ...HOOKED,
      ...bridgeChains(facts),
      ...sorting.chains,
      ...clients.map(chainOf),
      ...denialChains(facts),
    ],
  };
}

/**
 * Returns the same rules for the table's guard, or none if they drop nothing. They run after the table's own, so they
 * deny, count and log only while that is missing.
 */
export function guardTable({ sets, chains }: TableContent): TableContent | undefined {
  const isDropping = chains.some(({ rules }) => rules.flat().includes(TO_DROPPED));
  const later = (chain: NftChain): NftChain =>
    chain.base ? { ...chain, base: { ...chain.base, priority: chain.base.priority + 1 } } : chain;
  return isDropping ? { sets, chains: chains.map(later) } : undefined;
}

/** Returns the chains that lead each kind of client to its rules. */
function sortingChains({ clusterHosts, masqueradePorts }: TableFacts): TableContent {
  const families = [...new Set(clusterHosts.map(ipFamily))].toSorted((a, b) => a - b);
  const hosts = families.map((family) => {
    const elements = new Map(
      clusterHosts.filter((each) => ipFamily(each) === family).map((each) => [each, '']),
    );
    const set: NftSet = { name: `cluster-hosts-ipv${family}`, key: [nft.SOURCE[family]], elements };
    return { set, rule: [nft.ipVersion(family), nft.inSet(set), nft.goTo('from-cluster')] };
  });
  const masqueraded = [TCP, UDP, SCTP].flatMap((protocol) =>
    masqueradeRanges(masqueradePorts).map((range) => [
      nft.protocol(protocol),
      nft.ports(nft.SOURCE_PORT, range),
      nft.goTo('from-remote-container'),
    ]),
  );
  const fromCluster = { name: 'from-cluster', rules: [...masqueraded, [nft.goTo('from-remote-node')]] };
  const toHost = {
    name: 'to-host',
    rules: [...ALWAYS, ...hosts.map(({ rule }) => rule), [nft.goTo('from-world')]],
  };
  return { sets: hosts.map(({ set }) => set), chains: hosts.length > 0 ? [toHost, fromCluster] : [toHost] };
}

function verdictTerm({ allowed, rule = 0 }: HostVerdict): nft.Term {
  return allowed ? nft.accept : nft.goTo(`denied-by-${rule}`);
}

function denialChains({ policy, isAudit }: TableFacts): NftChain[] {
  const verdicts = [...policy.entries.map(({ verdict }) => verdict), policy.otherwise];
  const numbers = new Set(verdicts.filter(({ allowed }) => !allowed).map(({ rule = 0 }) => rule));
  const [dropped, audited] = COUNTING_CHAINS;
  const counted = isAudit ? nft.goTo(audited) : TO_DROPPED;
  const logging = [...numbers].map((rule): NftChain => {
    const log = nft.log(NFLOG_GROUP, `${isAudit ? 'audit' : 'drop'} ${rule}`);
    const ofNew = [
      [nft.state('new'), nft.limit(LOGGED_NEW), log],
      [nft.state('new'), counted],
    ];
    return { name: `denied-by-${rule}`, rules: [...ofNew, [nft.limit(LOGGED_OTHERS), log], [counted]] };
  });
  return [
    ...logging,
    { name: dropped, rules: [[nft.count, nft.drop]] },
    { name: audited, rules: [[nft.count, nft.accept]] },
  ];
}

/** The conditions of one rule, and the sets that they use. */
export interface Match {
  terms: nft.Rule;
  sets: NftSet[];
}

const ANY: Match = { terms: [], sets: [] };

/**
 * Translates an entry of the host's policy into conditions of nf_tables. Pure functions. A packet matches the entry's
 * addresses and ports if it has one of the matches.
 */
export function entryMatches(
  entry: Pick<HostEntry, 'ranges' | 'sets' | 'ports'>,
  lookup: SetLookup,
): Match[] {
  const sources = (entry.ranges ?? entry.sets) ? sourceMatches(entry, lookup) : [ANY];
  return portMatches(entry.ports).flatMap((port) =>
    sources.map(({ terms, sets }) => ({ terms: [...port.terms, ...terms], sets: [...port.sets, ...sets] })),
  );
}

/** A set that the host lacks matches nobody. */
function sourceMatches(
  { ranges = [], sets = [] }: Pick<HostEntry, 'ranges' | 'sets'>,
  lookup: SetLookup,
): Match[] {
  return ([4, 6] as const).flatMap((family) => {
    const named = sets.flatMap((name) => {
      const entries = lookup(name);
      return entries ? kernelSet(name, entries, family) : [];
    });
    return [sourceSet(family, ranges) ?? [], named]
      .flat()
      .map((set) => ({ terms: [nft.ipVersion(family), nft.inSet(set)], sets: [set] }));
  });
}

function portMatches(all: readonly HostPorts[]): Match[] {
  return [...new Set(all.map(({ protocol }) => protocol))].flatMap((number): Match[] => {
    const ranges = all.filter(({ protocol }) => protocol === number);
    const match = (term: nft.Term, ...sets: NftSet[]): Match => ({
      terms: [nft.protocol(number), term],
      sets,
    });
    if (number === 0) return [ANY];
    if (ranges.some(hasAllPorts)) return [match([])];
    if (ICMP_PROTOCOLS.includes(number)) return ranges.map((types) => match(nft.icmpTypes(types)));
    if (ranges.length === 1) return ranges.map((range) => match(nft.ports(nft.PORT, range)));
    const set = portSet(ranges);
    return [match(nft.inSet(set), set)];
  });
}
