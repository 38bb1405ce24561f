/**
 * Keeps the rule with which the FORWARD chain of iptables accepts the traffic of weir's containers. That chain often
 * drops by default, and an accept in weir's own nftables table cannot overrule a drop there.
 *
 * The rule jumps to the chain WEIR-FORWARD. It is placed after Docker's own rules, so that the same rules of the host
 * come before it as for a bridge network.
 *
 * Accepting everything would let any machine on the LAN reach all containers. So WEIR-FORWARD "restricts" the packets
 * to containers: it tags them as accepted by weir only, and the BPF programs then decide on them (tags.ts). The tag is
 * a class (the packet's priority field), or a bit of the mark on a kernel that cannot set classes.
 */
import type { Family } from '../../../base/core/index.ts';
import { KernelError, removeBranch, setBranch } from '../../../base/kernel/index.ts';
import type { Chain, FirewallRule, NewFirewallRule } from '../../../base/kernel/index.ts';
import { StackTag } from '../../../bpf/index.ts';
import { endOfDockerRules, isForwardChain, isOfFamily } from './docker-rules.ts';
import { FORWARD_FLAG, isOwnTable, OWN_DEVICES, RESTRICTED } from './marks.ts';

export const ACCEPT_CHAIN = 'WEIR-FORWARD';

/** What the rules depend on besides their chain. */
export interface AcceptFacts {
  /**
   * The families in which weir's table sets the mark bit `FORWARD_FLAG`. In the others, the bit belongs to the host and
   * is ignored.
   */
  flagFamilies: readonly Family[];
  /** Whether Kubernetes Services have node ports or external addresses here. Their backends can be other machines. */
  hasExposed: boolean;
}

/** Adds, moves or repairs the rule in each FORWARD chain of iptables. Writes nothing if it is in place. Throws KernelError. */
export function ensureAcceptRule(chains: readonly Chain[], facts: AcceptFacts, write = setBranch): void {
  for (const forward of chains.filter(isForwardChain)) {
    const otherRules = forward.rules.filter(({ jump }) => jump !== ACCEPT_CHAIN);
    const position = positionIn(otherRules);
    // Whether the host's policy or later rules might drop what weir's rule accepts. Only then are packets tagged.
    const mayDrop = forward.drops || position < otherRules.length;
    const isJumpInPlace =
      forward.rules.length === otherRules.length + 1 && forward.rules[position]?.jump === ACCEPT_CHAIN;
    const ensure = (action: NewFirewallRule['action']): void => {
      const rules = acceptRules(forward, facts, mayDrop ? action : undefined);
      if (!isJumpInPlace || !hasRules(findAcceptChain(chains, forward), rules))
        write(forward, { name: ACCEPT_CHAIN, rules, position });
    };
    try {
      ensure({ class: StackTag.STACK_UNWANTED });
    } catch (error) {
      // The kernel lacks the target CLASSIFY. Every host has MARK, because Docker needs it.
      if (!(error instanceof KernelError && error.errno === 'ENOENT')) throw error;
      ensure({ mark: RESTRICTED });
    }
  }
}

/**
 * Returns the rules of ACCEPT_CHAIN. The action `restrict` tags a packet as accepted by weir's rules only, not by the
 * host's.
 */
function acceptRules(
  forward: Chain,
  { flagFamilies, hasExposed }: AcceptFacts,
  restrict: NewFirewallRule['action'] | undefined,
): NewFirewallRule[] {
  // A first packet with FORWARD_FLAG returns to FORWARD, so that the host's later rules decide on it (host-consent.ts).
  const leaveToHost: NewFirewallRule = {
    output: OWN_DEVICES,
    mark: FORWARD_FLAG,
    states: [['new']],
    action: 'return',
  };
  // These rules accept connections to Kubernetes' ports whose backend is another machine.
  const toMachines: NewFirewallRule[] = [
    { mark: FORWARD_FLAG, states: [['new'], ['dnat']], action: 'accept' },
    { states: [['established', 'related'], ['dnat']], action: 'accept' },
  ];
  return [
    ...(flagFamilies.some((family) => isOfFamily(forward, family)) ? [leaveToHost] : []),
    ...(restrict === undefined ? [] : [{ output: OWN_DEVICES, action: restrict }]),
    { output: OWN_DEVICES, action: 'accept' },
    { input: OWN_DEVICES, action: 'accept' },
    ...(hasExposed ? toMachines : []),
  ];
}

/**
 * Whether an accept rule for packets to containers sets the mark bit `RESTRICTED` instead of a class (tags.ts). weir's
 * own rule does that on a kernel without the target CLASSIFY, and a rule that a user has written in nftables may too.
 */
export function restrictsByMark(chains: readonly Chain[]): boolean {
  return chains
    .filter(({ table, name }) => name === ACCEPT_CHAIN || !(isOwnTable(table) || table === 'mangle'))
    .flatMap(({ rules }) => rules)
    .some(({ outputs, setsMark }) => setsMark === true && outputs.some((name) => name.startsWith('weir')));
}

/** Removes the rule and its chain. Idempotent. Throws KernelError. */
export function removeAcceptRule(chains: readonly Chain[]): void {
  for (const forward of chains.filter(isForwardChain))
    if (findAcceptChain(chains, forward) !== undefined) removeBranch(forward, ACCEPT_CHAIN);
}

/**
 * Returns the position for weir's rule: after Docker's rules, and after the host's next rules that only accept. These
 * may let the LAN reach the addresses of containers.
 */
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

/** Whether a chain has these rules. Compares only their devices and the kind of their action. */
function hasRules(chain: Chain | undefined, wanted: readonly NewFirewallRule[]): boolean {
  const present = chain?.rules.map(({ devices, affects, setsMark = false }) => [
    affects,
    setsMark,
    ...devices,
  ]);
  const expected = wanted.map(({ input, output, action }) => [
    typeof action === 'object',
    typeof action === 'object' && 'mark' in action,
    ...[input ?? output ?? []].flat(),
  ]);
  return JSON.stringify(present ?? []) === JSON.stringify(expected);
}
