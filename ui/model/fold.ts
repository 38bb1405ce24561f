/**
 * Keeps a large map in `weir ui` readable by "folding": all members of a group, such as a Compose project, are drawn as
 * one box. A map with many boxes starts with all groups folded, and the user opens them. Edges that connect the same
 * two boxes after folding, with the same verdict, are drawn as one line, a "wire".
 *
 * External servers ("sites") get neither a box nor a line. The box of their client lists them (box-rows.ts).
 */
import type { Edge, Standing } from './edge.ts';
import type { Graph } from './graph.ts';
import { type Party, frameTitle } from './party.ts';

/** The number of boxes above which groups start folded. */
const MAX_BOXES = 10;
/** Containers without a project, and hosts, are a group only from this number on. */
const MIN_LOOSE = 5;

/** One edge, or several that are shown as one. */
export interface Wire {
  id: string;
  from: Party;
  to: Party;
  standing: Standing;
  edges: Edge[];
}

export interface Box {
  /** A party of the kind `fold` stands for a folded group. */
  party: Party;
  /** The title of the open group whose frame is around it. */
  frame: string | undefined;
  /** The parties that it stands for. */
  members: Party[];
  /** The edges from its members to sites. */
  sites: Edge[];
  /** The edges between its members. */
  inner: Edge[];
}

export interface Folded {
  boxes: Box[];
  wires: Wire[];
}

/** The titles of the groups that the user has folded or unfolded. */
export interface FoldChoices {
  folded: readonly string[];
  unfolded: readonly string[];
}

export const foldId = (title: string): string => `fold:${title}`;

/** Joins edges into wires. `endsOf` returns the ends that are shown for an edge. */
export function joinEdges(edges: readonly Edge[], endsOf: (edge: Edge) => [Party, Party]): Wire[] {
  const wires = new Map<string, Wire>();
  for (const edge of edges) {
    const [[from, to], { standing }] = [endsOf(edge), edge];
    const id = `${from.id} ${to.id} ${standing}`;
    if (!wires.has(id)) wires.set(id, { id, from, to, standing, edges: [] });
    wires.get(id)!.edges.push(edge);
  }
  return [...wires.values()];
}

/** Returns the title of each party's group by the party's ID. A party that is alone has no group. */
function groupTitles(parties: readonly Party[]): Map<string, string> {
  const groups = new Map<string, Party[]>();
  for (const party of parties.filter(({ kind }) => kind !== 'outside')) {
    const title = frameTitle(party) ?? (party.kind === 'host' ? 'Hosts' : 'No project');
    if (!groups.has(title)) groups.set(title, []);
    groups.get(title)!.push(party);
  }
  return new Map(
    [...groups]
      .filter(([, members]) => members.length >= (frameTitle(members[0]!) === undefined ? MIN_LOOSE : 2))
      .flatMap(([title, members]) => members.map(({ id }) => [id, title])),
  );
}

export function fold({ parties, edges }: Graph, { folded, unfolded }: FoldChoices): Folded {
  const clients = new Set(edges.map(({ from }) => from.id));
  const drawn = parties.filter(({ id, kind }) => kind !== 'outside' || clients.has(id));
  const titles = groupTitles(drawn);
  // the only group stays open, because a map of one box shows nothing
  const isCrowded = drawn.length > MAX_BOXES && new Set(titles.values()).size > 1;
  const isFolded = (title: string): boolean =>
    folded.includes(title) || (isCrowded && !unfolded.includes(title));
  const boxes = new Map<string, Box>();
  const boxOf = new Map<string, Box>();
  for (const member of drawn) {
    const title = titles.get(member.id);
    const party: Party =
      title !== undefined && isFolded(title) ? { id: foldId(title), kind: 'fold', name: title } : member;
    const frame = party === member ? title : undefined;
    const box = boxes.get(party.id) ?? { party, frame, members: [], sites: [], inner: [] };
    box.members.push(member);
    boxes.set(party.id, box);
    boxOf.set(member.id, box);
  }
  const between: Edge[] = [];
  for (const edge of edges) {
    const box = boxOf.get(edge.from.id)!;
    if (edge.to.kind === 'outside') box.sites.push(edge);
    else (box === boxOf.get(edge.to.id) ? box.inner : between).push(edge);
  }
  const wires = joinEdges(between, ({ from, to }) => [boxOf.get(from.id)!.party, boxOf.get(to.id)!.party]);
  return { boxes: [...boxes.values()], wires };
}
