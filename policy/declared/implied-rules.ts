/**
 * Derives the extra rules for two special items in the list of the container label `weir.egress`:
 * - `* learn` allows all public names, and has the proxy parse what the requests do (`LEARN_ITEM`).
 * - A preset can have `unwanted` entries. Each describes a request that the preset's tool makes but does not need, and
 *   is denied unless the user's own items name it.
 *
 * A `site` is the DNS name of such a denial, with its method and path. "Operations" are what a request's body does,
 * such as a git push.
 */
import { hasRequest } from '../requests/denials.ts';
import { selectsName } from '../resolve/dns-name.ts';
import type { DeniedName, Rule } from '../rule.ts';
import { mayShareAPath, secretNames, SECRET_PORT } from '../secret-target.ts';
import { unwantedRules } from './egress-deny.ts';
import { validItem } from './item-spelling.ts';
import type { PeerItem } from './peer-text.ts';
import { isPreset, type Presets, unwantedEntry } from './presets.ts';

/**
 * The item that allows all public names except those that get a secret, and has the body of each POST parsed for its
 * operations, such as a git push or an MCP tool.
 */
export const LEARN_ITEM = '* learn';

/**
 * Returns the rules for the `unwanted` entries of the presets in a list. `allowing` returns a rule for the same
 * containers as the list, which allows the given entry.
 *
 * An entry with a path gets both a denial and an allow; the denial wins. The allow makes the name resolve even if
 * nothing else allows it, so that the proxy sees the request and can distinguish the unwanted one from others. If the
 * DNS query were refused, it would not be known which request the program wanted to send.
 */
export function rulesOfUnwanted(
  items: readonly string[],
  presets: Presets,
  allowing: (text: string) => Rule,
): Rule[] {
  const userItems = items.flatMap((item) => validItem(item) ?? []);
  return items.filter(isPreset).flatMap((call) => {
    const preset = call.replace(/\s.*/s, '');
    const entries = presets.textsOf(call).flatMap((text) => unwantedEntry(text) ?? []);
    return entries.flatMap((entry) => {
      const allowed = allowing(entry);
      const denials = unwantedRules(entry, preset, allowed.endpointSelector ?? {}).filter(
        ({ denies }) => !userItems.some((item) => overridesUnwanted(item, denies?.site)),
      );
      const site = denials[0]?.denies?.site;
      // An entry with operations gets no allow, which would also allow other requests, such as the start of an MCP session.
      const needsAllow =
        site?.path !== undefined && site.body === undefined && site.name === allowedName(allowed);
      return needsAllow ? [...denials, { ...allowed, unwantedBy: preset }] : denials;
    });
  });
}

/** Whether a user's own item overrides an unwanted entry: it has the same DNS name, and their paths may overlap. */
function overridesUnwanted({ name, toPorts = [], icmps }: PeerItem, site: DeniedName | undefined): boolean {
  if (site === undefined || icmps !== undefined || name?.matchName !== site.name) return false;
  const path = toPorts[0]?.rules?.http?.[0]?.path;
  return path === undefined || site.path === undefined || mayShareAPath(path, site.path);
}

function allowedName({ egress = [] }: Rule): string | undefined {
  return egress[0]?.toFQDNs?.[0]?.matchName;
}

/**
 * Removes the rules for unwanted entries that would need a proxy, or TLS interception, where the container's other rules do
 * not. The container's programs may not trust weir's CA, and would then fail on a name that is intercepted only for such an
 * entry.
 */
export function withoutCostlyUnwanted(rules: Rule[]): Rule[] {
  if (rules.every(({ unwantedBy }) => unwantedBy === undefined)) return rules;
  const { inspect } = rules.find((rule) => rule.inspect !== undefined) ?? {};
  const ofSecrets = rules.flatMap(({ secret }) => secretNames(secret?.names, SECRET_PORT));
  const isAmong = (patterns: readonly string[], name: string): boolean =>
    patterns.some((pattern) => selectsName(pattern, name));
  return rules.filter((rule) => {
    const { unwantedBy, denies } = rule;
    if (unwantedBy === undefined) return true;
    if (denies !== undefined && !hasRequest(denies.site))
      return inspect !== undefined || ofSecrets.length > 0;
    const name = denies?.site.name ?? allowedName(rule) ?? '';
    return isAmong(ofSecrets, name) || (inspect !== undefined && !isAmong(inspect.except, name));
  });
}
