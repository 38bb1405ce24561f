/**
 * Finds the rules of the host's firewall that drop traffic between the containers of one bridge, such as
 * `-s 172.18.0.0/16 -d 172.18.0.0/16 -j DROP`. With br_netfilter, that traffic passes the firewall. On weir it never
 * does, so a move would open it.
 *
 * The search follows a packet through the chains, for each pair of addresses that the rules tell apart. So the drops of
 * ufw-docker do not count, because an earlier rule returns for all private sources. A rule with further conditions,
 * such as a port, may match or not, and both cases are followed.
 */
import {
  addressBits,
  addressNumber,
  type Cidr,
  cidrSize,
  type Family,
  readHostFile,
} from '../../base/core/index.ts';
import {
  type Chain,
  findBridgeFilters,
  type FirewallRule,
  readChains,
  type RuleTest,
} from '../../base/kernel/index.ts';
import { DOCKER_TABLE, isOfFamily, isOwnTable } from '../../network/datapath/index.ts';

interface Packet {
  bridge: string;
  family: Family;
  source: bigint;
  destination: bigint;
  /** Ports to which it is not sent. */
  exceptPorts: readonly number[];
}

/** Whether the host's firewall sees the traffic within bridges. */
export function filtersBridge(family: Family): boolean {
  return readHostFile(`/proc/sys/net/bridge/bridge-nf-call-ip${family === 4 ? '' : 6}tables`).trim() === '1';
}

function passes(test: RuleTest, packet: Packet): boolean {
  const { bridge, exceptPorts } = packet;
  if (test.field === 'peer') return true;
  if (test.field === 'originalPort') {
    const excepted = new Set(exceptPorts.filter((port) => test.first <= port && port <= test.last));
    return test.isNegated || excepted.size <= test.last - test.first;
  }
  if (test.field === 'device')
    return (
      test.isNegated !==
      test.names.some((name) => (name.endsWith('+') ? bridge.startsWith(name.slice(0, -1)) : name === bridge))
    );
  const address = packet[test.field];
  return (
    test.family === packet.family &&
    test.isNegated !== test.ranges.some(([first, last]) => first <= address && address <= last)
  );
}

/** Returns an address of each part of a subnet that the rules treat alike. The first two are no container's. */
function samples(chains: readonly Chain[], subnet: Cidr, field: 'source' | 'destination'): bigint[] {
  const start = BigInt.asUintN(addressBits(subnet.family), addressNumber(subnet.address));
  const tests = chains.flatMap(({ rules }) => rules).flatMap(({ match }) => match?.tests ?? []);
  const bounds = tests
    .flatMap((test) => (test.field === field ? test.ranges : []))
    .flatMap(([first, last]) => [first, last + 1n]);
  return [...new Set([start + 2n, ...bounds])].filter(
    (each) => each >= start + 2n && each < start + cidrSize(subnet) - 1n,
  );
}

/** Whether a rule selects certain traffic. One that drops invalid packets, for example, is not meant for containers. */
const isSelective = ({ match, protocol }: FirewallRule): boolean =>
  protocol !== 0 || (match?.tests.length ?? 0) > 0;

/** Whether a drop is Docker's own, as for `icc=false`, which weir follows. */
function isOfDocker({ name }: Chain, { match, devices }: FirewallRule, { bridge }: Packet): boolean {
  if (name.startsWith('DOCKER')) return name !== 'DOCKER-USER';
  return (
    name === 'FORWARD' &&
    match?.isComplete === true &&
    match.tests.length === 2 &&
    devices.join() === `${bridge},${bridge}`
  );
}

/** Whether a chain is one of firewalld's own. The user's zones and policies are in the others. */
const isOfFirewalld = ({ table, name }: Chain): boolean =>
  table === 'firewalld' && !name.startsWith('filter_FWD');

const titleOf = ({ name, family, table }: Chain): string => `chain ${name} (${family} ${table})`;

/** Returns the rules that may drop a packet, from a base chain on. */
function dropsFrom(base: Chain, chains: readonly Chain[], packet: Packet): string[] {
  const table = chains.filter(
    (each) => each.firewall === base.firewall && each.family === base.family && each.table === base.table,
  );
  const found: string[] = [];
  // Returns whether each such packet gets a final verdict from this rule. `path` has the jumps that led to it.
  const apply = (chain: Chain, rule: FirewallRule, path: readonly FirewallRule[]): boolean => {
    const { verdict, isComplete } = rule.match!;
    const rules = [...path, rule];
    const isMeant = rules.some(isSelective) || rules.every(({ match }) => match?.isComplete);
    if (verdict === 'drop' && isMeant && !isOfDocker(chain, rule, packet) && !isOfFirewalld(chain))
      found.push(`rule ${chain.rules.indexOf(rule) + 1} of ${titleOf(chain)}`);
    const target = table.find(({ name }) => name === rule.jump);
    return (
      (target === undefined ? verdict === 'drop' || verdict === 'accept' : follow(target, rules)) &&
      isComplete
    );
  };
  const follow = (chain: Chain, path: readonly FirewallRule[]): boolean => {
    for (const rule of chain.rules) {
      if (rule.match?.tests.every((test) => passes(test, packet)) !== true) continue;
      if (apply(chain, rule, path)) return true;
      if (rule.match.verdict === 'return' && rule.match.isComplete) break;
    }
    return false;
  };
  return !follow(base, []) && base.drops ? [...found, `the policy of ${titleOf(base)}`] : found;
}

/**
 * Names the rules that may drop traffic within these subnets of a bridge, as in "rule 1 of chain DOCKER-USER (ip filter)".
 * A rule does not count if its --ctorigdstport has only `exceptPorts`.
 */
export function innerRules(
  bridge: string,
  subnets: readonly Cidr[],
  exceptPorts: readonly number[] = [],
): string[] {
  const isOfHost = (table: string): boolean => !isOwnTable(table) && table !== DOCKER_TABLE;
  const all = readChains(isOfHost).filter(({ table }) => isOfHost(table));
  const found = subnets.flatMap((subnet) => {
    const chains = all.filter((chain) => isOfFamily(chain, subnet.family));
    const bases = chains.filter(({ hook = '' }) => ['prerouting', 'forward', 'postrouting'].includes(hook));
    const destinations = samples(chains, subnet, 'destination');
    return samples(chains, subnet, 'source')
      .flatMap((source) =>
        destinations.map((destination) => ({
          bridge,
          family: subnet.family,
          source,
          destination,
          exceptPorts,
        })),
      )
      .flatMap((packet) => bases.flatMap((base) => dropsFrom(base, chains, packet)));
  });
  return [...new Set([...found, ...findBridgeFilters(readHostFile('/proc/modules'))])];
}
