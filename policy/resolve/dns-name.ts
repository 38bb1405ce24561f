/**
 * Matches DNS names against the names and patterns in rules, such as those of `toFQDNs` or `weir.egress`. Both are
 * called "selectors" here. A label is one part of a name between dots. `*.example.com` selects one label below the
 * domain, `**.example.com` any number of labels, and `*` every name.
 */
import type { NameSelector } from '../rule.ts';

const NAME = /^[-a-z0-9_]+(\.[-a-z0-9_]+)*$/;
/** The first label of a pattern that stands for one or more labels. */
const DEEP = '**';
/** The selector for the item `*` in `weir.egress`: every name with a dot, but only at its public addresses. */
export const PUBLIC_NAMES = '**.**';

/** Returns the selector as text. A name contains no `*`, so both kinds have different texts. */
export function selectorName({ matchName, matchPattern = '' }: NameSelector): string {
  return matchName ?? matchPattern;
}

/** Whether a text of `selectorName` selects a DNS name, which is in lower case and has no dot at the end. */
export function selectsName(selector: string, name: string): boolean {
  if (selector === '*' || selector === name) return true;
  const last = selector.lastIndexOf('*');
  if (last < 0 || !name.endsWith(selector.slice(last + 1)) || !NAME.test(name)) return false;
  if (selector.indexOf('*') < last) return selectsLabels(selector.split('.'), name.split('.'));
  // the usual patterns have one star, such as *.example.org or api-*.example.org
  const end = name.length - (selector.length - last - 1);
  return end >= last && name.startsWith(selector.slice(0, last)) && !name.slice(last, end).includes('.');
}

function selectsLabels(patterns: string[], labels: readonly string[]): boolean {
  const extra = labels.length - patterns.length;
  if (patterns[0] === DEEP && patterns.length > 1) {
    if (extra < 0) return false;
    patterns.splice(0, 1, ...Array.from({ length: extra + 1 }, () => '*'));
  } else if (extra !== 0) return false;
  return patterns.every((pattern, at) => selectsLabel(pattern, labels[at] ?? ''));
}

/**
 * Matches one DNS label. The time is at most the product of both lengths, which matters because neither is trusted:
 * patterns come from images, and names from containers.
 */
function selectsLabel(pattern: string, label: string): boolean {
  const [first = '', ...parts] = pattern.split(/\*+/);
  const last = parts.pop();
  if (last === undefined) return first === label;
  if (!label.startsWith(first) || !label.endsWith(last)) return false;
  let at = first.length;
  for (const part of parts) {
    const found = label.indexOf(part, at);
    if (found < 0) return false;
    at = found + part.length;
  }
  return at <= label.length - last.length;
}

/** Returns an example of a name that the selector matches and narrower selectors do not: `_.a.com` for `*.a.com`. */
export function exampleName(selector: string): string {
  return selector.replace(/^\*\*\./, '_._.').replaceAll('*', '_');
}

/** Returns the pattern for the hosts of the HTTP requests to the names that a selector selects. */
export function hostPattern(selector: string): string {
  if (selector === '*') return '.+';
  const name = selector
    .replaceAll('.', String.raw`\.`)
    .replaceAll(/\*+/g, (_, at) => (at === 0 && selector.startsWith('**.') ? '[-\\w.]+' : '[-\\w]*'));
  return String.raw`${name}\.?`;
}

/** Whether `outer` selects every name that `inner` does. */
export function includesSelector(outer: string, inner: string): boolean {
  if (outer === '*' || outer === inner) return true;
  if (inner === '*' || (inner.startsWith('**.') && !outer.startsWith('**.'))) return false;
  // The filler is longer than `outer`, so only a wildcard of `outer` can match it.
  const filler = '_'.repeat(outer.length + 1);
  return selectsName(outer, inner.replaceAll(/\*+/g, filler));
}

/** Returns the selectors of each list that are included in a selector of the other list. */
export function commonSelectors(some: readonly string[], others: readonly string[]): string[] {
  const inside = (inner: readonly string[], outer: readonly string[]): string[] =>
    inner.filter((name) => outer.some((each) => includesSelector(each, name)));
  return [...new Set([...inside(some, others), ...inside(others, some)])];
}
