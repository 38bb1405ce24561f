/**
 * Calculates for `weir policy import --dry-run` which clients would gain or lose access to ports of the host itself,
 * which the host firewall protects. Trying every address and port would take too long. So this file splits the ports
 * into ranges with one verdict each, and picks one sample for each group of clients that the rules can tell apart: the
 * world, each CIDR and named address set of the rules, each other host, and each identity (set of labels) of
 * containers. It then compares the verdicts of the old and the new rules. verdict-change.ts does the same for
 * connections to containers.
 */
import { parseCidr } from '../../../base/core/index.ts';
import { isEndpointIdentity, RESERVED } from '../../../base/identity/index.ts';
import {
  type HostPolicy,
  type HostPorts,
  type HostVerdict,
  namedSets,
  type Peer,
} from '../../../policy/index.ts';
import { type Client, type HostRules, hostJudge, type Port } from '../firewall/host-judge.ts';
import { policyCidrs, sampleAddress } from '../firewall/sample-address.ts';
import { isAdjacent, type PortRange, toHostPorts, splitRanges } from './port-ranges.ts';
import type { VerdictChange } from './verdict-change.ts';

const HOST: Peer = { id: RESERVED.host, labels: ['reserved:host'] };
/** A placeholder for the identity of any CIDR. */
const CIDR_IDENTITY = 0x100_0001;

export interface HostPeers {
  /** The containers of this host. Peers in the list that are not containers are skipped. */
  containers: readonly Peer[];
  /** Addresses of the other hosts. */
  clusterHosts: readonly string[];
}

export interface HostChange {
  isAllowed: boolean;
  /** The labels of the rules that decide, before and after the import. */
  ruleLabels: string[];
}

function ruleLabels({ rules }: HostPolicy, verdict: HostVerdict): string[] {
  // default deny has no rule of its own
  const deciding = rules.filter(({ number }) => number === verdict.rule || verdict.reason === 'default-deny');
  return deciding.flatMap(({ rule }) => rule.labels ?? []);
}

export class HostComparison {
  readonly #before: HostRules;
  readonly #after: HostRules;

  constructor(before: HostRules, after: HostRules) {
    this.#before = before;
    this.#after = after;
  }

  /**
   * Returns a function that gives the change of a client's verdict on a port, or undefined if the verdict stays the same.
   */
  of(client: Client): (to: Port) => HostChange | undefined {
    const [judgeBefore, judgeAfter] = [hostJudge(this.#before, client), hostJudge(this.#after, client)];
    return (to) => {
      const [before, after] = [judgeBefore(to), judgeAfter(to)];
      if (before.allowed === after.allowed) return undefined;
      const labels = [...ruleLabels(this.#before.policy, before), ...ruleLabels(this.#after.policy, after)];
      return { isAllowed: after.allowed, ruleLabels: [...new Set(labels)] };
    };
  }

  /** Yields the changes for one client at a time. */
  *changes(peers: HostPeers): Generator<VerdictChange[]> {
    const entries = [this.#before, this.#after].flatMap(({ policy }) => policy.entries);
    const ports = [this.#before, this.#after].flatMap((rules) => namedPorts(rules));
    const ranges = splitRanges([...entries.flatMap((entry) => entry.ports), ...ports]);
    for (const [source, client] of this.#clients(peers)) yield findChanges(source, ranges, this.of(client));
  }

  /**
   * Yields one client for each group that the rules can tell apart. For a CIDR, the client is one of its addresses that
   * is in no smaller CIDR of the rules.
   */
  *#clients({ containers, clusterHosts }: HostPeers): Generator<[Peer, Client]> {
    const cidrs = policyCidrs(this.#before.policy, this.#after.policy);
    // If a rule has a /0 range, the two address families can differ, and each gets a client. Otherwise one stands for the
    // world.
    const hasZeroPrefix = cidrs.filter(({ length }) => length === 0).length > 0;
    const ranges = [
      ...(hasZeroPrefix ? ['0.0.0.0/0', '::/0'] : ['0.0.0.0/0']).map((text) => parseCidr(text)),
      ...cidrs.filter(({ length }) => length > 0),
    ];
    for (const range of ranges) {
      const isWorld = range.length === 0 && !hasZeroPrefix;
      const peer = isWorld
        ? { id: RESERVED.world, labels: ['reserved:world'] }
        : { id: CIDR_IDENTITY, labels: [`cidr:${range.text}`] };
      const source = sampleAddress(range, cidrs);
      if (source !== undefined) yield [peer, { source, set: null }];
    }
    const outside = sampleAddress(parseCidr('0.0.0.0/0'), cidrs) ?? '0.0.0.0';
    for (const set of namedSets(
      [this.#before, this.#after].flatMap(({ policy }) => policy.rules.map(({ rule }) => rule)),
    ))
      yield [
        { id: CIDR_IDENTITY, labels: [`cidr:@${set}`] },
        { source: outside, set },
      ];
    for (const source of clusterHosts) {
      const labels = ['reserved:remote-node', `cidr:${source}`];
      yield [
        { id: RESERVED['remote-node'], labels },
        { source, isClusterHost: true },
      ];
    }
    for (const container of containers)
      if (isEndpointIdentity(container.id)) yield [container, { container }];
  }
}

/**
 * Returns the ports that the rules name. They are read from the compiled rules, because the nftables table has no entries
 * for rules whose peers are containers.
 */
function namedPorts({ policy, compiled }: HostRules): HostPorts[] {
  return policy.rules
    .flatMap(({ number }) => compiled.rules[number - 1]?.items.ingress ?? [])
    .flatMap(({ ports }) => ports.map(toHostPorts));
}

function findChanges(
  source: Peer,
  ranges: readonly PortRange[],
  changeAt: (to: Port) => HostChange | undefined,
): VerdictChange[] {
  const changes: VerdictChange[] = [];
  for (const range of ranges) {
    const change = changeAt({ protocol: range.protocol, port: range.first });
    if (change === undefined) continue;
    const [after, last] = [change.isAllowed ? 'allowed' : 'denied', changes.at(-1)] as const;
    if (last?.after === after && isAdjacent(last, range)) {
      last.last = range.last;
      last.ruleLabels = [...new Set([...last.ruleLabels, ...change.ruleLabels])];
    } else changes.push({ ...range, source, destination: HOST, after, ruleLabels: change.ruleLabels });
  }
  return changes;
}
