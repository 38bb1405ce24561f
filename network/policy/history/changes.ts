/** Describes the difference between two revisions of the policy for people: which rules have changed, and in which lines. */
import { type api, isSameJson } from '../../../base/core/index.ts';
import { protectLines, protectRecord, type Rule } from '../../../policy/index.ts';
import { byLabels } from '../difference.ts';

/** A summary has only a few short names, because 100 of them are read and written together. */
const MAX_NAMES = 3;
const MAX_NAME_LENGTH = 200;

/** The rules with the same labels, in both revisions. */
interface Changed {
  change: api.RuleChange['change'];
  before: Rule[];
  after: Rule[];
}

function changedGroups(from: readonly Rule[], to: readonly Rule[]): Changed[] {
  const [old, current] = [byLabels(from), byLabels(to)];
  return [...new Set([...old.keys(), ...current.keys()])].flatMap((key): Changed[] => {
    const [before = [], after = []] = [old.get(key), current.get(key)];
    if (isSameJson(before, after)) return [];
    if (before.length === 0) return [{ change: 'added', before, after }];
    return [{ change: after.length === 0 ? 'removed' : 'replaced', before, after }];
  });
}

function selectorText({ nodeSelector, endpointSelector }: Rule): string {
  return JSON.stringify(nodeSelector ?? endpointSelector);
}

function groupName({ before, after }: Changed): string {
  const rule = (after[0] ?? before[0])!;
  return (
    rule.labels?.map((label) => label.replace(/^unspec:/, '')).join(' ') || `rule for ${selectorText(rule)}`
  );
}

export function changeSummary(before: readonly Rule[], after: readonly Rule[]): api.ChangeSummary {
  const groups = changedGroups(before, after);
  const first = groups
    .slice(0, MAX_NAMES)
    .map((group) => ({ change: group.change, name: groupName(group).slice(0, MAX_NAME_LENGTH) }));
  return { first, more: groups.length - first.length };
}

/** Returns the entries of a rule of `weir protect`; none for other rules. */
function entryLines(rule: Rule): string[] {
  return protectLines(protectRecord(rule));
}

/** Returns a line for each field of a rule, and for each item of its lists. */
function fieldLines({ labels: _labels, ...fields }: Rule): string[] {
  return Object.entries(fields).flatMap(([field, value]) => {
    const items: unknown[] = Array.isArray(value) && value.length > 0 ? value : [value];
    return items.map((item) => `${field}: ${JSON.stringify(item)}`);
  });
}

function lineChanges(
  { before, after }: Changed,
  linesOf: (rule: Rule) => string[],
): Pick<api.RuleChange, 'added' | 'removed'> {
  // Without its selector, a line that moves from one rule of the group to another would look unchanged.
  const isMixed = [before, after].some((rules) => new Set(rules.map(selectorText)).size > 1);
  const lines = (rules: Rule[]): Set<string> =>
    new Set(
      rules.flatMap((rule) =>
        linesOf(rule).map((line) => (isMixed ? `${selectorText(rule)} ${line}` : line)),
      ),
    );
  const [old, current] = [lines(before), lines(after)];
  return {
    added: [...current].filter((line) => !old.has(line)),
    removed: [...old].filter((line) => !current.has(line)),
  };
}

export function ruleChanges(before: readonly Rule[], after: readonly Rule[]): api.RuleChange[] {
  return changedGroups(before, after).map((group) => {
    const entries = lineChanges(group, entryLines);
    const lines =
      entries.added.length + entries.removed.length > 0 ? entries : lineChanges(group, fieldLines);
    return { change: group.change, name: groupName(group), ...lines };
  });
}
