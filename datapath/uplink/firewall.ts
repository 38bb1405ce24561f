/** Finds the chains of the host's firewall that would affect containers on a bridge network. Pure functions. */
import type { Chain, FirewallRule } from '../../kernel/index.ts';

/** Names and indexes of the devices that do not lead outside the host: its bridges and the loopback device. */
type InsideDevices = ReadonlySet<string | number>;

const FORWARDING_HOOKS: readonly Chain['hook'][] = ['prerouting', 'forward', 'postrouting'];
/** Tables that let the traffic of Docker's networks pass. */
const PASSING_TABLES = new Set(['docker-bridges', 'firewalld']);
/** Docker's own chains, and those of Tailscale, which concern the subnets that it routes. */
const PASSING_CHAIN = /^(?:DOCKER(?!-USER)|ts-)/;
/** After the jump to one of these, Docker's rules accept its traffic. Later rules and the policy do not apply to it. */
const DOCKER_ACCEPTS = new Set(['DOCKER-FORWARD', 'DOCKER-ISOLATION-STAGE-1']);
/** In these tables, Docker and libvirt have rules for all devices except one of their bridges. */
const BRIDGE_TABLES = new Set(['raw', 'nat']);

/** Describes each chain that drops, marks or translates forwarded packets, such as "chain DOCKER-USER (ip filter)". */
export function affectingChains(chains: readonly Chain[], inside: InsideDevices): string[] {
  const byName = new Map(chains.map((chain) => [keyOf(chain, chain.name), chain]));
  const reached = new Set(
    chains.filter(({ hook, table }) => FORWARDING_HOOKS.includes(hook) && !PASSING_TABLES.has(table)),
  );
  const found: string[] = [];
  // the loop includes the chains that it adds
  for (const chain of reached) {
    const { family, table, name } = chain;
    const end = chain.rules.findIndex(({ jump = '' }) => DOCKER_ACCEPTS.has(jump));
    const passed = end < 0 ? chain.rules : chain.rules.slice(0, end);
    const rules = passed.filter((rule) => !isForOneBridge(rule, table, inside));
    if ((chain.drops && end < 0) || rules.some(({ affects }) => affects))
      found.push(`chain ${name} (${family} ${table})`);
    for (const { jump } of rules) {
      const next = jump === undefined ? undefined : byName.get(keyOf(chain, jump));
      if (next !== undefined && !PASSING_CHAIN.test(next.name)) reached.add(next);
    }
  }
  return found;
}

/** Whether a chain drops forwarded IPv4 packets by default. */
export function closesForwarding(chains: readonly Chain[]): boolean {
  return chains.some(({ family, hook, drops }) => family !== 'ip6' && hook === 'forward' && drops);
}

function keyOf({ family, table }: Chain, name: string): string {
  return `${family} ${table} ${name}`;
}

function isForOneBridge({ devices }: FirewallRule, table: string, inside: InsideDevices): boolean {
  return devices.some(
    ({ device, isNegated }) => inside.has(device) && (!isNegated || BRIDGE_TABLES.has(table)),
  );
}
