/**
 * Translates the rules of the host firewall (`weir firewall`), which say who can reach the host's ports, into the
 * chains and sets of the nftables table `inet weir-firewall`. Pure functions; firewall-table.ts writes the result to
 * the kernel.
 *
 * A "stamp" is a set of conntrack labels that marks a connection that the current rules have already allowed
 * (decided-connections.ts). The guard is a copy of the firewall's table that survives `nft flush ruleset`
 * (firewall-table.ts).
 *
 * A port may belong to a process or be forwarded to a container, and a rule must name it as the client sees it. So the
 * table filters in prerouting, before destination NAT. Replies and connections that were already allowed
 * (decided-connections.ts) pass first. Other packets to the host go to the chain `to-host`, which selects a chain by
 * the kind of client: `from-remote-node` for another host of the cluster, `from-remote-container` for a container on
 * such a host, and `from-world` for all others. Broadcasts, multicasts and packets routed to Docker's bridges reach
 * `to-host` from the input and forward hooks.
 *
 * Example: after `weir firewall set all:443`, a SYN from 203.0.113.7 to port 5432 goes through `prerouting`, `to-host`
 * and `from-world`, where no rule matches. `denied-by-0` (default deny) logs it, and `dropped` counts and drops it.
 */
import { ICMP, ICMP6, ipFamily, parseCidr, SCTP, TCP, UDP } from '../../base/core/index.ts';
import { nft, type NftChain, type NftSet, type TableContent } from '../../base/kernel/index.ts';
import { CUT, FROM_DESKTOP, masqueradeRanges, OWN_DEVICES, PUBLISHED } from '../../network/datapath/index.ts';
import {
  hasAllPorts,
  type HostClient,
  type HostEntry,
  type HostPolicy,
  type HostPorts,
  type HostVerdict,
} from '../../policy/index.ts';
import { kernelSet, type SetLookup } from './address-sets.ts';
import { hasStamp, stampingChain, stampOf } from './decided-connections.ts';
import { DOCKER_BRIDGES } from './docker-bridges.ts';
import { portSet, sourceSet } from './interval-sets.ts';
import { NFLOG_GROUP } from './nflog-group.ts';
import { FORWARDED_REPLIES, resumedConnections, TO_RESUMED } from './resumed-connections.ts';
import { RECORD_UDP } from './udp-clients.ts';

const ICMP_PROTOCOLS: readonly number[] = [ICMP, ICMP6];

export interface TableFacts {
  policy: HostPolicy;
  sets: SetLookup;
  /** Denied packets are logged and counted, but pass. */
  isAudit: boolean;
  /** Addresses of the other hosts of the cluster. */
  clusterHosts: readonly string[];
  /** Devices that begin with `br-`, but are not Docker's. */
  ownBridges: readonly string[];
  /** The source ports with which hosts masquerade containers. They tell another host's containers from its processes. */
  masqueradePorts: nft.PortRange;
  /** The TCP ports on which processes of this host listen. */
  listeningPorts?: readonly number[];
}

/** The chains that count denied packets. They never change, so their counters outlast changes of the rules. */
export const COUNTING_CHAINS = ['dropped', 'audited'] as const;

const TO_DROPPED = nft.goTo(COUNTING_CHAINS[0]);
/** The priority after connection tracking, and before any destination is translated. */
const BEFORE_DNAT = -150;
/**
 * @limit policy | new connections per second that one rule of the host firewall denies and reports to `weir observe` |
 * Further ones are still denied and counted in the metrics, but not reported as flows.
 */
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

/** The rules for devices whose packets need no check here. The BPF programs have checked what arrives on weir's devices. */
const EXEMPT_DEVICES: readonly nft.Rule[] = [
  [nft.input('lo'), nft.accept],
  [nft.ipVersion(4), ...FROM_DESKTOP, nft.accept],
  [nft.input(OWN_DEVICES), nft.accept],
];
const EXEMPT: readonly nft.Rule[] = [[nft.isReply, nft.accept], ...EXEMPT_DEVICES];

/** Returns the first chain for arriving packets. It sends those for the host's addresses to the chain named by `local`. */
function prerouting(stamp: readonly number[], local: string): NftChain {
  return {
    name: 'prerouting',
    base: { hook: 'prerouting', type: 'filter', priority: BEFORE_DNAT },
    rules: [
      [hasStamp(stamp), nft.accept], // most packets end here
      TO_RESUMED,
      ...EXEMPT,
      [nft.isLocal(nft.DESTINATION), nft.goTo(local)],
      [nft.isOfInputDevice, nft.goTo('to-host')], // an address in a VRF
      [nft.hasLabel(PUBLISHED), nft.goTo('to-host')], // a floating address that the host has given up
    ],
  };
}

/** The chains for packets to a group of hosts: broadcast, multicast and anycast. mDNS (port 5353) always passes. */
const GROUP_CHAINS: readonly NftChain[] = [
  // Broadcasts and multicasts are checked in input: with br_netfilter, prerouting also sees those that a bridge only
  // passes between its ports.
  {
    name: 'input',
    base: { hook: 'input', type: 'filter', priority: BEFORE_DNAT },
    rules: [
      [nft.protocol(TCP), nft.accept], // has no groups, and the lookup of a route is slow
      RECORD_UDP.stampedInput,
      [nft.isReply, nft.accept],
      [nft.isLocal(nft.DESTINATION), RECORD_UDP.input],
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

/** The chain for the host's own packets, which it does not filter. */
const OUTPUT: NftChain = {
  name: 'output',
  base: { hook: 'output', type: 'filter', priority: BEFORE_DNAT },
  rules: [RECORD_UDP.output],
};

/**
 * Returns the chains for containers on Docker's bridges. With `-p 8080:80`, Docker may also open port 80 of the
 * container's own address to other machines: always before Docker 28, and since then on networks with the gateway mode
 * `routed`. Such packets are forwarded, so they need a check in that hook. The chains match bridges by name patterns,
 * so that they also cover one that Docker creates while the agent is stopped.
 */
function bridgeChains({ ownBridges }: TableFacts): NftChain[] {
  const toBridge = nft.goTo('to-docker-bridge');
  return [
    {
      name: 'forward',
      base: { hook: 'forward', type: 'filter', priority: BEFORE_DNAT },
      rules: [
        [nft.hasLabel(CUT), nft.drop], // see offloaded-connections.ts
        RECORD_UDP.forward,
        // A packet whose destination was translated has been checked in prerouting.
        [nft.status('dnat'), nft.accept],
        ...FORWARDED_REPLIES,
        ...EXEMPT_DEVICES,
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

export interface FirewallContent extends TableContent {
  /** The conntrack labels that mark connections which these rules have allowed (decided-connections.ts). */
  stamp: readonly number[];
}

/** Returns the whole table. It has one chain `from-CLIENT` for each kind of client, with the policy's entries in order. */
export function firewallTable(facts: TableFacts): FirewallContent {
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
  const rest = {
    sets: [...sorting.sets, ...distinct(sets)],
    chains: [
      ...GROUP_CHAINS,
      OUTPUT,
      ...bridgeChains(facts),
      ...sorting.chains,
      ...clients.map(chainOf),
      ...denialChains(facts),
    ],
  };
  const resumed = resumedConnections(facts.listeningPorts ?? [], 'to-host');
  const stamp = stampOf(rest); // the listening ports decide nothing for a stamped connection
  return {
    sets: distinct([...rest.sets, ...resumed.sets]),
    chains: [prerouting(stamp, 'to-host'), ...rest.chains, ...resumed.chains],
    stamp,
  };
}

function distinct(sets: readonly NftSet[]): NftSet[] {
  return [...new Map(sets.map((set) => [set.name, set])).values()];
}

/**
 * Returns the content of the guard (firewall-table.ts), or undefined if the rules drop nothing. The guard has the same
 * rules and runs just before the table, so it is the one that denies, counts and logs. It also stamps the allowed
 * connections to the host's addresses, which the table then need not check again. For that, its `from-…` chains return
 * instead of accepting. A packet that returns to a base chain is accepted.
 */
export function guardTable(content: FirewallContent): TableContent | undefined {
  const { sets, chains, stamp } = content;
  const isDropping = chains.some(({ rules }) => rules.flat().includes(TO_DROPPED));
  const earlier = (chain: NftChain): NftChain =>
    chain.base ? { ...chain, base: { ...chain.base, priority: chain.base.priority - 1 } } : chain;
  const returning = (rule: nft.Rule): nft.Rule => rule.map((term) => (term === nft.accept ? nft.back : term));
  const stamping = (chain: NftChain): NftChain[] => {
    if (chain.name === 'prerouting')
      return [prerouting(stamp, 'stamp'), stampingChain('stamp', 'to-host', stamp)];
    return [chain.name.startsWith('from-') ? { ...chain, rules: chain.rules.map(returning) } : chain];
  };
  return isDropping ? { sets, chains: chains.flatMap(stamping).map(earlier) } : undefined;
}

/** Returns the chains that send each kind of client to the chain with its rules. */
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
    rules: [...ALWAYS, RECORD_UDP.beforeVerdict, ...hosts.map(({ rule }) => rule), [nft.goTo('from-world')]],
  };
  return { sets: hosts.map(({ set }) => set), chains: hosts.length > 0 ? [toHost, fromCluster] : [toHost] };
}

/** Returns the action for a verdict: accept, or go to the chain of the denying rule. Rule 0 is default deny. */
function verdictTerm({ allowed, rule = 0 }: HostVerdict): nft.Term {
  return allowed ? nft.accept : nft.goTo(`denied-by-${rule}`);
}

/**
 * Returns a chain `denied-by-N` for each denying rule, which logs at a limited rate, and the chains that then count the
 * packet.
 */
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
 * Translates an entry of the host's policy into nf_tables conditions. A packet matches the entry's addresses and ports
 * if it satisfies any of the returned matches.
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

/** Returns a match for each set of source addresses. A named set that the host lacks matches no address. */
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

/**
 * Returns the matches for the protocols and ports of an entry. Protocol 0 stands for all traffic, and ICMP has types as
 * its ports.
 */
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
