/**
 * A port that weir publishes must be exactly as open or closed in the host's firewall as it would be on Docker's
 * bridge. That depends on which rules dockerd has written, and so on its version and settings. This file recognizes
 * Docker's rules among the chains that were read from the firewall, and derives how they treat published ports. Pure
 * functions.
 */
import type { Family } from '../../../base/core/index.ts';
import type { Chain, FirewallRule } from '../../../base/kernel/index.ts';
import { isOwnTable } from './marks.ts';

/**
 * How clients reach a published port of Docker's bridge.
 * - `accepted`: Docker's rules translate their packets, and accept them in FORWARD.
 * - `translated`: Docker's rules translate them, but the host's rules in FORWARD decide, as with Docker's nftables
 *   backend.
 * - `proxied`: Docker has no rules, so they pass INPUT to docker-proxy.
 * - `unfiltered`: the same as `proxied`, for IPv6 on a host without input rules.
 */
export type DockerPortMode = 'accepted' | 'translated' | 'proxied' | 'unfiltered';

/** The tables of Docker's nftables backend. */
export const DOCKER_TABLE = 'docker-bridges';

/** Whether a chain is FORWARD of the table `filter` of iptables, in which Docker accepts its traffic. */
export function isForwardChain({ family, table, name, hook }: Chain): boolean {
  return family !== 'inet' && table === 'filter' && name === 'FORWARD' && hook === 'forward';
}

/**
 * Returns the position in FORWARD just after Docker's last rule, or the end of the chain if Docker has no rules there.
 * Later rules and the chain's policy do not apply to Docker's bridges.
 */
export function endOfDockerRules(rules: readonly FirewallRule[]): number {
  const last = rules.findLastIndex(({ jump = '' }) => jump.startsWith('DOCKER'));
  if (last < 0) return rules.length;
  // Before Docker 28, the rules that accept a bridge's traffic follow its jump to DOCKER.
  const bridge = rules[last]?.devices[0];
  const end = rules.findIndex(
    ({ devices }, index) => index > last && (bridge === undefined || devices[0] !== bridge),
  );
  return end < 0 ? rules.length : end;
}

/** Whether a chain sees packets of this family. */
export function isOfFamily(chain: Chain, family: Family): boolean {
  return chain.family !== (family === 4 ? 'ip6' : 'ip');
}

/**
 * Returns how clients reach Docker's published ports. `writesNoRules` says that dockerd is configured to write no rules
 * for this family.
 */
export function findDockerPortMode(
  family: Family,
  all: readonly Chain[],
  writesNoRules: boolean,
): DockerPortMode {
  const chains = all.filter((chain) => isOfFamily(chain, family));
  if (!writesNoRules && chains.some(({ table }) => table === DOCKER_TABLE)) return 'translated';
  if (writesNoRules || !chains.some(({ table, name }) => table === 'nat' && name === 'DOCKER'))
    // The second pass through the stack (host-consent.ts) loses a fragmented first IPv6 datagram, so it is avoided
    // where INPUT filters nothing. By default, Docker before 27 has no rules for IPv6.
    return family === 4 || chains.some(isHostInput) ? 'proxied' : 'unfiltered';
  const rules = chains.filter(isForwardChain).flatMap((chain) => chain.rules);
  return rules.some(({ jump = '' }) => jump.startsWith('DOCKER')) ? 'accepted' : 'translated';
}

/** Whether the rules are those of Docker 28 or later, which gives each container a rule in the table `raw` at its start. */
export function guardsBridges(chains: readonly Chain[]): boolean {
  return chains.some(({ table, name }) => table === DOCKER_TABLE || name === 'DOCKER-FORWARD');
}

function isHostInput({ hook, table, drops, rules }: Chain): boolean {
  return hook === 'input' && !isOwnTable(table) && (drops || rules.length > 0);
}

/** Whether an iptables rule could be one of Docker's. Docker names its bridges one by one, without wildcards. */
export function mayBeOfDocker({ devices, affects, jump }: FirewallRule, chain: Chain): boolean {
  if (chain.name.startsWith('DOCKER')) return chain.name !== 'DOCKER-USER';
  if (chain.family === 'inet' || devices.some((device) => device !== 'docker0')) return false;
  // With icc=false, Docker drops packets from the bridge to the same bridge.
  if (isForwardChain(chain)) return jump?.startsWith('DOCKER') ?? (!affects || devices.length > 1);
  return ['nat POSTROUTING', 'raw PREROUTING'].includes(`${chain.table} ${chain.name}`);
}
