/**
 * Works out what `weir policy suggest --override` adds to the rules that a project has already. It never removes an
 * item, because one that was not used lately, such as that of a nightly backup, is still needed. Values are as in the
 * file, with `$$` for a dollar sign, so that the user's variables stay variables.
 */
import type { api } from '../../../base/core/index.ts';
import { POLICY_KEYS, splitItems } from '../../../policy/index.ts';
import { labelValue, literal } from './labels.ts';

export interface LabelChange {
  service: string;
  key: string;
  /** The value in the file; undefined if it lacks this label. */
  before: string | undefined;
  after: string;
}

export interface KnownLabels {
  inFile(service: string, key: string): string | undefined;
  /** Returns the value that a label has had, if it has moved out of the file or vanished. */
  former(service: string, key: string): string | undefined;
}

/** Adds `/tcp` to an item with a bare port, which would allow UDP too. */
const onlyTcp = (item: string): string => (/^\S+:\d+$/.test(item) ? `${item}/tcp` : item);

/** Whether a list has an item, also with both protocols, or limited to requests: the whole port would lift that limit. */
function hasItem(items: readonly string[], item: string): boolean {
  const [port, tcpPort] = [item.replace(/(?<=^\S+)\/(tcp|udp)$/, ''), item.replace(/\/tcp$/, '')];
  return items.some(
    (each) => each === item || each === port || each.startsWith(`${item} `) || each.startsWith(`${tcpPort} `),
  );
}

function extended(value: string | undefined, seen: readonly string[]): string {
  const items = splitItems(value ?? '').filter((item) => item !== 'none');
  const added = seen.map((item) => literal(onlyTcp(item))).filter((item) => !hasItem(items, item));
  if (added.length === 0) return value ?? 'none';
  // A value of several lines may have comments, which stay.
  if (items.length > 0 && value!.trim().includes('\n'))
    return `${value!.trimEnd()}\n${splitItems(labelValue(added)).join('\n')}\n`;
  return labelValue([...items, ...added]);
}

/** Returns all labels that these services have afterwards, changed or not. */
export function planLabels(
  services: readonly string[],
  suggestions: readonly api.PolicySuggestion[],
  known: KnownLabels,
): LabelChange[] {
  return services.flatMap((service) =>
    (['ingress', 'egress'] as const).flatMap((direction) => {
      const key = POLICY_KEYS[direction];
      const before = known.inFile(service, key);
      const value = before ?? known.former(service, key);
      const seen = suggestions.find(({ name }) => name === service)?.[direction];
      if (value === undefined && seen === undefined) return [];
      return { service, key, before, after: extended(value, seen ?? []) };
    }),
  );
}

/** Returns a line for each new item, such as `web: weir.egress: db:5432/tcp`. */
export function addedLines({ service, key, before = '', after }: LabelChange): string[] {
  const old = new Set(splitItems(before));
  return splitItems(after).flatMap((item) => (old.has(item) ? [] : `${service}: ${key}: ${item}`));
}
