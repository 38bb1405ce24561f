/** Writes the rules of `weir protect` as labels, for users who want them in their Compose files. */
import type { api } from '../../base/core/index.ts';
import { namedBy } from '../../observe/index.ts';
import { DENY_KEY } from '../../policy/index.ts';
import { NOTHING } from './entries.ts';
import {
  DIRECTIONS,
  findScope,
  type Line,
  type Protection,
  selectorKey,
  selectorName,
} from './protection.ts';
import { activeEntries } from './list-rule.ts';

/** Returns the labels of the enforced services and containers. */
export function exportLabels({ scopes, lines }: Protection): Omit<api.ProtectionExport, 'rules' | 'file'> {
  const enforced = lines.filter(
    ({ selector, action }) => action !== 'ignore' && findScope(scopes, selector)?.state === 'enforced',
  );
  const notes = enforced.flatMap((line) => {
    const reason = omission(line);
    return reason === undefined
      ? []
      : `${selectorName(line.selector)}: the labels lack ${line.entry}, ${reason}`;
  });
  const own = enforced.filter(({ action }) => action !== 'extend');
  const containers = Array.from(Map.groupBy(own, ({ selector }) => selectorKey(selector)).values(), (all) => {
    const { selector } = all[0]!;
    const named = namedBy(
      selectorName(selector),
      Object.entries(selector).map((pair) => pair.join('=')),
    );
    const { subject: name, project, isService } = named;
    return { name, isService, ...(project !== undefined && { project }), labels: toLabels(all, notes) };
  });
  return { containers, notes };
}

/** Returns why the labels cannot have a line; undefined if they can. */
function omission({ action, until }: Line): string | undefined {
  if (until !== undefined) return 'which is temporary';
  return action === 'extend' ? 'which belongs to its own label or imported rule' : undefined;
}

/** A label cannot deny a client, so that is added to `notes`. */
function toLabels(lines: readonly Line[], notes: string[]): Record<string, string> {
  const labels: Record<string, string> = {};
  for (const direction of DIRECTIONS) {
    const list = lines.filter((line) => line.direction === direction);
    if (list.length === 0) continue;
    const { allowed, denied } = activeEntries(
      list.filter((line) => line.entry !== NOTHING && !omission(line)),
      'enforced',
    );
    labels[`weir.${direction}`] = allowed.join(', ') || NOTHING;
    if (denied.length > 0 && direction === 'egress') labels[DENY_KEY] = denied.join(', ');
    else if (denied.length > 0)
      notes.push(
        `${selectorName(list[0]!.selector)}: the labels lack the denial of ${denied.join(', ')} in its ingress`,
      );
  }
  return labels;
}
