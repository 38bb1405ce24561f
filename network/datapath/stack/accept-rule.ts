/**
 * Keeps the rule with which the host's FORWARD chain accepts the traffic of weir's containers. It follows Docker's own
 * rules, so that the same rules of the host come before it as for a bridge network.
 */
import { removeBranch, setBranch } from '../../../base/kernel/index.ts';
import type { Chain, FirewallRule, NewFirewallRule } from '../../../base/kernel/index.ts';
import { endOfDockerRules, isForwardChain } from './docker-rules.ts';
import { LEFT_TO_HOST, OWN_DEVICES, RESTRICTED } from './marks.ts';

export const ACCEPT_CHAIN = 'WEIR-FORWARD';

/**
 * Adds, moves or repairs the rule in each FORWARD chain of iptables that exists. Writes nothing if the rule is in place.
 * With `hasExposed`, it also accepts what weir's table has marked for backends on other machines. Throws KernelError.
 */
export function ensureAcceptRule(chains: readonly Chain[], hasExposed = false): void {
  for (const forward of chains.filter(isForwardChain)) {
    const others = forward.rules.filter(({ jump }) => jump !== ACCEPT_CHAIN);
    const position = positionIn(others);
    const mayDrop = forward.drops || position < others.length;
    const rules: NewFirewallRule[] = [
      ...(mayDrop ? [{ output: OWN_DEVICES, action: RESTRICTED }] : []),
      { output: OWN_DEVICES, mark: LEFT_TO_HOST, action: 'return' },
      { output: OWN_DEVICES, action: 'accept' },
      { input: OWN_DEVICES, action: 'accept' },
      ...(hasExposed ? [{ mark: RESTRICTED, action: 'accept' } as const] : []),
    ];
    const isReached =
      forward.rules.length === others.length + 1 && forward.rules[position]?.jump === ACCEPT_CHAIN;
    if (!isReached || !hasRules(findAcceptChain(chains, forward), rules))
      setBranch(forward, { name: ACCEPT_CHAIN, rules, position });
  }
}

/** Idempotent. Throws KernelError. */
export function removeAcceptRule(chains: readonly Chain[]): void {
  for (const forward of chains.filter(isForwardChain))
    if (findAcceptChain(chains, forward) !== undefined) removeBranch(forward, ACCEPT_CHAIN);
}

/** Rules that only accept stay in front: they may let the LAN reach the addresses of containers. */
function positionIn(rules: readonly FirewallRule[]): number {
  const end = endOfDockerRules(rules);
  const next = rules.findIndex(({ affects, jump }, index) => index >= end && (affects || jump !== undefined));
  return next < 0 ? rules.length : next;
}

function findAcceptChain(chains: readonly Chain[], { firewall, family, table }: Chain): Chain | undefined {
  return chains.find(
    (chain) =>
      chain.name === ACCEPT_CHAIN &&
      chain.firewall === firewall &&
      chain.family === family &&
      chain.table === table,
  );
}

/** Whether a chain has these rules, as far as devices and the kind of action tell. */
function hasRules(chain: Chain | undefined, wanted: readonly NewFirewallRule[]): boolean {
  const present = chain?.rules.map(({ devices, affects }) => [affects, ...devices]);
  const expected = wanted.map(({ input, output, action }) => [
    typeof action === 'number',
    ...[input ?? output ?? []].flat(),
  ]);
  return JSON.stringify(present ?? []) === JSON.stringify(expected);
}
