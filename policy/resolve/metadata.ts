/** Exceptions to the default rules, which deny the metadata services of clouds. */
import type { CompiledItem, CompiledRule } from './compile.ts';
import { DNS_PORT } from './entry.ts';

/** On Google Cloud and Oracle Cloud, the metadata service is also the DNS server. */
export const METADATA_DNS = '169.254.169.254/32';

/** Removes default rules if another rule allows one of their addresses by name. Labels that only restrict do not count. */
export function withoutOverridden(rules: CompiledRule[]): CompiledRule[] {
  if (rules.every(({ rule }) => rule.isDefault !== true)) return rules;
  const items = rules.flatMap(({ rule, items }) => (rule.layer === 'labels' ? [] : items.egress));
  const allowed = rangesOf(
    items.filter(({ verdict, ports }) => verdict === 'allow' && ports.some(({ port }) => port !== DNS_PORT)),
  );
  return rules.filter(
    ({ rule, items }) =>
      rule.isDefault !== true || !rangesOf(items.egress).some((cidr) => allowed.includes(cidr)),
  );
}

function rangesOf(items: readonly CompiledItem[]): string[] {
  return items.flatMap(({ peers }) => peers.ranges.map(({ cidr }) => cidr));
}
