/**
 * Formats the report that `weir policy import` and `validate` print, so that a user sees at once whether new rules
 * apply to the intended containers. It is a table of what each rule selects now, followed by the agent's warnings about
 * likely mistakes.
 */
import { table } from '../../base/command/index.ts';
import type { api } from '../../base/core/index.ts';

/** Number of rules to print; -o json has all of them. */
const MAX_RULES = 50;

/** Returns each distinct warning once, with the numbers of all rules that have it. */
function warningLines(reports: readonly api.RuleReport[]): string[] {
  const rulesByText = new Map<string, number[]>();
  for (const { rule, warnings } of reports) {
    for (const { message, fix } of warnings) {
      const advice =
        fix === undefined ? '' : `\n  To allow it, import this rule too:\n  ${JSON.stringify([fix])}`;
      const text = message + advice;
      rulesByText.set(text, [...(rulesByText.get(text) ?? []), rule]);
    }
  }
  return [...rulesByText].map(([text, rules]) => {
    return `Warning: ${rules.length === 1 ? 'rule' : 'rules'} ${rules.join(', ')}: ${text}\n`;
  });
}

function hostsText(hosts: readonly string[]): string {
  if (hosts.length === 0) return 'no host';
  return `${hosts.length === 1 ? 'host' : 'hosts'} ${hosts.join(', ')}`;
}

export function reportText(reports: readonly api.RuleReport[]): string {
  if (reports.length === 0) return '';
  const rows = reports
    .slice(0, MAX_RULES)
    .map(({ rule, endpoints, identities, selector, hosts }) =>
      hosts === undefined
        ? [rule, endpoints, identities, selector]
        : [rule, '-', '-', `${selector}: ${hostsText(hosts)}`],
    );
  const more = reports.length - rows.length;
  return [
    table(['RULE', 'ENDPOINTS', 'IDENTITIES', 'SELECTS'], rows),
    more > 0 ? `… and ${more} more\n` : '',
    ...warningLines(reports),
  ].join('');
}
