/**
 * Refuses changes after which the host firewall (`weir firewall`) would not do what its rules say, because a rule names
 * an "address set", a list of addresses such as `@office`, that this host lacks or cannot apply. The checks run before
 * each change of the policy or of such a set.
 */
import { isDeepStrictEqual } from 'node:util';
import { UserError } from '../../base/core/index.ts';
import { type HostPolicy, namedSets, type Rule } from '../../policy/index.ts';
import type { StoredLists } from '../block/index.ts';
import type { SetLookup } from './address-sets.ts';
import type { HostFirewall } from './host-firewall.ts';

export interface SetFacts {
  sets: SetLookup;
  /**
   * True with `host-routing: direct`. Clients of weir's published ports then bypass the nftables table, and the BPF
   * programs that check them do not have the sets.
   */
  skipsStack: boolean;
}

/**
 * Returns why the sets in the rules of this host do not admit their clients; undefined if they do.
 * @error FIREWALL_SET A rule of the host firewall names a [set](host-firewall.md#sets) of addresses, such as `@office`,
 * and your change to the rules or the set was refused for one of three reasons. If this host lacks the set, as a new
 * machine does before `weir cluster join` or `restore`, create it
 * with `weir block import FILE --list office --set`. If you tried to delete or empty the set, remove it from the rule
 * first. If the host has the setting [`host-routing: direct`](netfilter.md#direct-host-routing), the ports that weir
 * publishes bypass nftables, so a set admits no client to them: list the CIDRs in the rule, or remove that setting.
 */
export function findSetProblem({ rules }: HostPolicy, { sets, skipsStack }: SetFacts): UserError | undefined {
  const names = namedSets(rules.map(({ rule }) => rule));
  const missing = names.find((name) => sets(name) === undefined);
  if (missing !== undefined) return missingSet(missing);
  if (names.length === 0 || !skipsStack) return undefined;
  return new UserError(
    'FIREWALL_SET',
    `with host-routing: direct, @${names[0]} admits nobody to the ports that weir publishes`,
    {
      hint: 'remove that setting',
    },
  );
}

function missingSet(name: string): UserError {
  return new UserError('FIREWALL_SET', `a rule names @${name}, but this host has no such set`, {
    hint: `run \`weir block import FILE --list ${name} --set\``,
  });
}

interface SetSources {
  hostFirewall: Pick<HostFirewall, 'policyOf'>;
  storedLists: Pick<StoredLists, 'set' | 'holdSets'>;
}

/**
 * Keeps the sets unchanged until the result is disposed, if this host's rules change and name one. Throws UserError
 * FIREWALL_SET if a newly named set was deleted meanwhile.
 */
export async function holdNamedSets(
  { hostFirewall, storedLists }: SetSources,
  before: readonly Rule[],
  after: readonly Rule[],
): Promise<Disposable | undefined> {
  if (namedSets(after).length === 0) return undefined;
  const ownRules = (rules: readonly Rule[]): Rule[] =>
    hostFirewall.policyOf(rules).rules.map(({ rule }) => rule);
  const [former, next] = [ownRules(before), ownRules(after)];
  if (isDeepStrictEqual(former, next)) return undefined;
  const held = await storedLists.holdSets();
  const missing = namedSets(next).find(
    (name) => !namedSets(former).includes(name) && storedLists.set(name) === undefined,
  );
  if (missing === undefined) return held;
  held[Symbol.dispose]();
  throw missingSet(missing);
}

/** Throws UserError FIREWALL_SET if a rule of this host names the set. */
export function requireUnused({ rules }: HostPolicy, name: string): void {
  if (!namedSets(rules.map(({ rule }) => rule)).includes(name)) return;
  throw new UserError('FIREWALL_SET', `a rule of the host firewall names @${name}`, {
    hint: 'change it first, with `weir firewall set`',
  });
}
