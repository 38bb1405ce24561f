/**
 * Keeps a large map in `weir ui` readable by "folding": all members of a group, such as a Compose project, are drawn as
 * one box. The user can fold a group, and large ones are folded automatically. An edge is the traffic from a client to
 * a server (edge.ts). Edges that connect the same two boxes after folding, with the same outcome, are drawn as one
 * line, a "wire".
 */
import type { Outcome } from './flow-text.ts';
import type { Graph } from './graph.ts';
import { type Party, frameTitle } from './party.ts';
import type { Edge } from './edge.ts';

/** The number of boxes above which groups are folded automatically. With more, names are too small to read. */
const MAX_BOXES = 40;
/** Smaller groups are folded only on request. */
const MIN_MEMBERS = { project: 2, other: 13 };

/** The titles of the groups that are no project: containers without one, and hosts and external servers. */
export const OTHERS = ['No project', 'Outside'];

/** A line of the map: one edge, or all those between two boxes of which one is folded. */
export interface Wire {
  id: string;
  from: Party;
  to: Party;
  outcome: Outcome;
  edges: Edge[];
}

export interface Fold {
  members: number;
  /** The edges between its members. */
  edges: Edge[];
  /** The number of denied edges between its members. */
  denied: number;
}

export interface Folded {
  parties: Party[];
  wires: Wire[];
  /** The folded groups, by the ID of their box. */
  folds: Map<string, Fold>;
}

/** The titles of the groups that the user has folded or unfolded. */
export interface FoldChoices {
  folded: readonly string[];
  unfolded: readonly string[];
}

/** Returns the title of the group with which a party is folded. */
export function partyGroup(party: Party): string {
  return frameTitle(party) ?? OTHERS[party.kind === 'outside' || party.kind === 'host' ? 1 : 0]!;
}

/** Returns the groups to fold: those that the user has chosen, and large ones if the map has too many boxes. */
function foldedTitles(parties: readonly Party[], { folded, unfolded }: FoldChoices): Set<string> {
  const sizes = new Map<string, number>();
  for (const title of parties.map(partyGroup)) sizes.set(title, (sizes.get(title) ?? 0) + 1);
  const boxesNotOutside = parties.length - (sizes.get(OTHERS[1]!) ?? 0);
  const isCrowded = (title: string): boolean =>
    (title === OTHERS[1] ? parties.length : boxesNotOutside) > MAX_BOXES;
  const isLarge = (title: string): boolean =>
    sizes.get(title)! >= MIN_MEMBERS[OTHERS.includes(title) ? 'other' : 'project'];
  // do not fold the only project: a map of one box shows nothing
  const hasSeveral = [...sizes.keys()].filter((title) => title !== OTHERS[1]).length > 1;
  const automatic = [...sizes.keys()].filter(
    (title) =>
      (hasSeveral || title === OTHERS[1]) && isCrowded(title) && isLarge(title) && !unfolded.includes(title),
  );
  return new Set([...folded, ...automatic]);
}

export function fold({ parties, edges }: Graph, choices: FoldChoices): Folded {
  const titles = foldedTitles(parties, choices);
  const boxOf = (party: Party): Party => {
    const name = partyGroup(party);
    return titles.has(name) ? { id: `fold:${name}`, kind: 'fold', name } : party;
  };
  const boxes = parties.map(boxOf);
  const folds = new Map<string, Fold>();
  for (const { id, kind } of boxes)
    if (kind === 'fold') folds.set(id, { members: (folds.get(id)?.members ?? 0) + 1, edges: [], denied: 0 });
  const wires = new Map<string, Wire>();
  for (const edge of edges) {
    const [from, to, { outcome }] = [boxOf(edge.from), boxOf(edge.to), edge];
    if (from.kind === 'fold' && from.id === to.id) {
      folds.get(from.id)!.edges.push(edge);
      if (outcome === 'denied') folds.get(from.id)!.denied++;
      continue;
    }
    const id = `${from.id} ${to.id} ${outcome}`;
    if (!wires.has(id)) wires.set(id, { id, from, to, outcome, edges: [] });
    wires.get(id)!.edges.push(edge);
  }
  return {
    parties: [...new Map(boxes.map((box) => [box.id, box])).values()],
    wires: [...wires.values()],
    folds,
  };
}
