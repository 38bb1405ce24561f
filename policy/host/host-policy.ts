/**
 * Compiles the rules of the host firewall, which protects the host's own ports (`weir firewall set`, or rules with a
 * `nodeSelector`), into an ordered list for the host's nftables table. It adds what must stay open, so that a rule does
 * not lock out the administrator or break the cluster. The list is for clients on other machines; host-entries.ts
 * handles the host's own containers.
 *
 * The first entry that matches decides. The order is: control messages such as ICMP errors, SSH unless a rule names port
 * 22, weir's own ports for the cluster's hosts, the rules' denials, the rules' allows, and weir's own ports for the world.
 * weir's own ports are those that the agent needs, such as those of its tunnels and of etcd.
 */
import { parseCidr, TCP } from '../../base/core/index.ts';
import { RESERVED } from '../../base/identity/index.ts';
import { compileRule } from '../resolve/compile.ts';
import type { CompiledItem, PeerSpec } from '../resolve/compiled-policy.ts';
import { PEER_ANY, PEER_WORLD } from '../resolve/entry.ts';
import type { CidrRange, Rule } from '../rule.ts';
import { type Host, type NumberedRule, selectHostRules } from './host-rules.ts';
import {
  CONTROL_MESSAGES,
  coversPort,
  hasAllPorts,
  type HostPorts,
  type OwnPorts,
  SSH,
  tcpPorts,
  toPortRanges,
} from './open-ports.ts';

/**
 * `remote-node`: a process of another host of the cluster. `remote-container`: a container there, which has that host's
 * address and a masquerade port. `world`: all others, also containers on Docker's bridges.
 */
export type HostClient = 'world' | 'remote-node' | 'remote-container';

export interface HostVerdict {
  allowed: boolean;
  /**
   * `no-rules`: no rule turns on default deny. Three reasons need no rule: `always` for control messages, `ssh` for port
   * 22, and `weir` for weir's own ports. `allow` and `deny` come from a rule.
   */
  reason: 'no-rules' | 'always' | 'ssh' | 'weir' | 'allow' | 'deny' | 'default-deny';
  /** 1-based position of the rule, for `allow` and `deny`. */
  rule?: number;
}

/** One line of the firewall. It matches a connection if the kind of client, the client's address and the port all match. */
export interface HostEntry {
  verdict: HostVerdict;
  clients: readonly HostClient[];
  /** The client's addresses, as either `ranges` or `sets`. Default: all addresses. */
  ranges?: readonly Required<CidrRange>[];
  sets?: readonly string[];
  ports: readonly HostPorts[];
}

export interface HostPolicy {
  /** Whether a rule selects the host. */
  isEnforced: boolean;
  rules: readonly NumberedRule[];
  /** The entries in order. The first one that matches decides. */
  entries: readonly HostEntry[];
  /** The verdict if no entry matches. */
  otherwise: HostVerdict;
  inSet?: Host['inSet'];
}

const EVERYONE: readonly HostClient[] = ['world', 'remote-node', 'remote-container'];
/**
 * The clients for weir's own ports. They include `remote-container`, because a tunnel's source port may be a masquerade
 * port.
 */
const CLUSTER_HOSTS: readonly HostClient[] = ['remote-node', 'remote-container'];
/** The kinds of clients that each peer class or reserved identity of a rule stands for. */
const CLIENTS = new Map<number, readonly HostClient[]>([
  [PEER_ANY, EVERYONE],
  [PEER_WORLD, ['world', 'remote-container']],
  [RESERVED['remote-node'], ['remote-node']],
  [RESERVED.unmanaged, ['remote-container']],
]);
const NO_RULES: HostVerdict = { allowed: true, reason: 'no-rules' };

export function compileHostPolicy(rules: readonly Rule[], host: Host): HostPolicy {
  return hostPolicyFrom(selectHostRules(rules, host), host);
}

/** Returns the policy of a host that all these rules select. */
export function hostPolicyFrom(
  rules: readonly NumberedRule[],
  {
    storePorts = [],
    ownPorts = { cluster: [], world: [] },
    inSet,
  }: Pick<Host, 'storePorts' | 'ownPorts' | 'inSet'> = {},
): HostPolicy {
  if (rules.length === 0) return { isEnforced: false, rules, entries: [], otherwise: NO_RULES };
  const compiled = rules.map(({ rule, number }) => compileRule(rule, number));
  const ruleEntries = compiled.flatMap(({ items, number }) =>
    items.ingress.flatMap((item) => itemEntries(item, number)),
  );
  const entries = [
    open('always', EVERYONE, CONTROL_MESSAGES),
    ...(compiled.some(({ items }) => items.ingress.some(namesSsh)) ? [] : [open('ssh', EVERYONE, [SSH])]),
    open('weir', CLUSTER_HOSTS, [...ownPorts.cluster, ...ownPorts.world, ...tcpPorts(storePorts)]),
    ...ruleEntries.filter(({ verdict }) => !verdict.allowed),
    ...ruleEntries.filter(({ verdict }) => verdict.allowed),
    open('weir', ['world'], ownPorts.world),
    ...visitEntries(ownPorts.visit),
    ...visitEntries(ownPorts.etcdVisit),
  ];
  const deniesByDefault = compiled.some(({ enforces }) => enforces.ingress);
  const otherwise: HostVerdict = deniesByDefault ? { allowed: false, reason: 'default-deny' } : NO_RULES;
  return { isEnforced: true, rules, entries, otherwise, inSet };
}

/** Whether an item has port 22, alone or in a range. An item for all ports does not name it. */
export function namesSsh({ ports }: CompiledItem): boolean {
  return ports.some((set) =>
    toPortRanges([set]).some((each) => !hasAllPorts(each) && coversPort(each, TCP, SSH.first)),
  );
}

function open(
  reason: HostVerdict['reason'],
  clients: readonly HostClient[],
  ports: readonly HostPorts[],
): HostEntry {
  return { verdict: { allowed: true, reason }, clients, ports };
}

/** Opens weir's ports to hosts that the cluster does not know by their address yet. */
function visitEntries(visit: OwnPorts['visit']): HostEntry[] {
  if (visit === undefined) return [];
  const ranges = visit.addresses.map((address) => ({ cidr: parseCidr(address).text, except: [] }));
  return [{ ...open('weir', ['world'], visit.ports), ranges }];
}

function itemEntries(item: CompiledItem, rule: number): HostEntry[] {
  const verdict: HostVerdict = { allowed: item.verdict === 'allow', reason: item.verdict, rule };
  const [clients, ports, { ranges, sets = [] }] = [
    peerClients(item.peers),
    toPortRanges(item.ports),
    item.peers,
  ];
  return [
    ...(clients.length > 0 ? [{ verdict, clients, ports }] : []),
    ...(ranges.length > 0 ? [{ verdict, clients: EVERYONE, ranges, ports }] : []),
    ...(sets.length > 0 ? [{ verdict, clients: EVERYONE, sets, ports }] : []),
  ];
}

function peerClients({ ids }: PeerSpec): HostClient[] {
  return EVERYONE.filter((client) => ids.some((id) => CLIENTS.get(id)?.includes(client)));
}

/** Returns the names of the sets in these rules. */
export function namedSets(rules: readonly Rule[]): string[] {
  return [...new Set(rules.flatMap(({ ingress = [] }) => ingress.flatMap(({ fromSets = [] }) => fromSets)))];
}
