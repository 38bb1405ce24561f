/** Recognizes Docker's rules in the host's firewall. Pure functions. */
import type { Chain, FirewallRule } from '../../kernel/index.ts';

/** Whether a chain is FORWARD of the table `filter` of iptables, in which Docker accepts its traffic. */
export function isForwardChain({ family, table, name, hook }: Chain): boolean {
  return family !== 'inet' && table === 'filter' && name === 'FORWARD' && hook === 'forward';
}

/**
 * Returns the number of rules in FORWARD up to the last one of Docker, or of all rules if Docker has none. Later rules
 * and the chain's policy do not apply to Docker's bridges.
 */
export function endOfDockerRules(rules: readonly FirewallRule[]): number {
  const last = rules.findLastIndex(({ jump = '' }) => jump.startsWith('DOCKER'));
  if (last < 0) return rules.length;
  // before Docker 28, the rules that accept a bridge's traffic follow its jump to DOCKER
  const bridge = rules[last]?.devices[0];
  const end = rules.findIndex(
    ({ devices }, index) => index > last && (bridge === undefined || devices[0] !== bridge),
  );
  return end < 0 ? rules.length : end;
}

/** Whether FORWARD drops by default, and not because Docker has set that. */
export function isClosedWithoutDocker(chains: readonly Chain[]): boolean {
  const forward = chains.filter(isForwardChain);
  const rules = forward.flatMap((chain) => chain.rules);
  return forward.some(({ drops }) => drops) && !rules.some(({ jump = '' }) => jump.startsWith('DOCKER'));
}
