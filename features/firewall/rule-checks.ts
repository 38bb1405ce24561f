/** Finds rules that a host could not enforce as they are written. */
import { UserError } from '../../base/core/index.ts';
import type { Node } from '../../cluster/index.ts';
import { type HostPolicy, isHostRule, namedSets, type Rule } from '../../policy/index.ts';
import type { SetLookup } from './address-sets.ts';

/**
 * Throws UserError HOST_OUTDATED if a running host could not read the rules. It would follow no further revision.
 * @error HOST_OUTDATED A running host has a version of weir that would misread the change. Upgrade it first.
 */
export function requireHostFirewalls(rules: readonly Rule[], nodes: readonly Node[]): void {
  const hasSets = namedSets(rules).length > 0;
  const outdated = nodes
    .filter((node) => !node.isLocal && (hasSets ? node.hasSets : node.labels) === undefined)
    .map(({ name }) => name);
  if (outdated.length === 0 || !rules.some(isHostRule)) return;
  if (hasSets)
    throw new UserError('HOST_OUTDATED', `the version of weir on ${outdated.join(', ')} has no sets`, {
      hint: 'upgrade all hosts before a rule names a set',
    });
  throw new UserError('HOST_OUTDATED', `the version of weir on ${outdated.join(', ')} has no host firewall`, {
    hint: 'upgrade all hosts before you import a rule with a nodeSelector',
  });
}

export interface SetFacts {
  sets: SetLookup;
  /** With `host-routing: direct`, the clients of weir's published ports bypass the table, which alone has the sets. */
  skipsStack: boolean;
}

/**
 * Returns why the sets in the rules of this host do not admit their clients; undefined if they do.
 * @error FIREWALL_SET A rule of the host firewall names a [set](host-firewall.md#sets) that this host lacks or cannot
 * use, or the set to be deleted is in such a rule. Nothing was changed.
 */
export function findSetProblem({ rules }: HostPolicy, { sets, skipsStack }: SetFacts): UserError | undefined {
  const names = namedSets(rules.map(({ rule }) => rule));
  const missing = names.find((name) => sets(name) === undefined);
  if (missing !== undefined)
    return new UserError('FIREWALL_SET', `a rule names @${missing}, but this host has no such set`, {
      hint: `run \`weir block import FILE --list ${missing} --set\``,
    });
  if (names.length === 0 || !skipsStack) return undefined;
  return new UserError(
    'FIREWALL_SET',
    `with host-routing: direct, @${names[0]} admits nobody to the ports that weir publishes`,
    {
      hint: 'remove that setting',
    },
  );
}

/** Throws UserError FIREWALL_SET if a rule of this host names the set. */
export function requireUnused({ rules }: HostPolicy, name: string): void {
  if (!namedSets(rules.map(({ rule }) => rule)).includes(name)) return;
  throw new UserError('FIREWALL_SET', `a rule of the host firewall names @${name}`, {
    hint: 'change it first, with `weir firewall set`',
  });
}
