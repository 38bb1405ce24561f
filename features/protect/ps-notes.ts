/** Adds to the lines of `weir ps` what `weir protect` knows: what a service waits for, and what its label has replaced. */
import type { api } from '../../base/core/index.ts';
import { namedBy } from '../../observe/index.ts';
import { labelValues, splitItems } from '../../policy/index.ts';
import { NOTHING } from './entries.ts';
import { listedSelector, shortList } from './gaps.ts';
import type { PolicyView } from './policy-view.ts';
import { DIRECTIONS, includes, type Member, type Selector } from './protection.ts';
import { labelKey } from './subjects.ts';

function droppedNotes(view: PolicyView, { name, labels }: Member): string[] {
  return DIRECTIONS.flatMap((direction) => {
    const [label] = labelValues(labels, labelKey(direction));
    if (label === undefined) return [];
    const kept = splitItems(label).map(shortForm);
    const dropped = view
      .list(namedBy(name, labels).selector, direction)
      .flatMap(({ action, entry }) =>
        action === 'allow' && entry !== NOTHING && !kept.includes(shortForm(entry)) ? entry : [],
      );
    return dropped.length === 0
      ? []
      : `its label weir.${direction} replaces what weir has learned, and does not list ${shortList(dropped)}`;
  });
}

/** A label usually has `db:5432` for `db@shop:5432/tcp`. */
const shortForm = (entry: string): string => entry.replace(/@[-\w.]+/, '').replace(/\/(tcp|udp)$/, '');

export function withNotes(
  view: PolicyView,
  containers: readonly api.ListedContainer[],
  members: readonly Member[],
  waits: readonly { selector: Selector; waitsFor: string }[],
): api.ListedContainer[] {
  const byName = new Map(members.map((each) => [each.name, each]));
  return containers.map((container) => {
    const [member, labels] = [byName.get(container.name), listedSelector(container)];
    const notes = [
      ...waits.flatMap(({ selector, waitsFor }) =>
        includes(selector, labels) ? `waits for ${waitsFor}` : [],
      ),
      ...(member ? droppedNotes(view, member) : []),
    ];
    return notes.length === 0 ? container : { ...container, advice: [...(container.advice ?? []), ...notes] };
  });
}
