/**
 * Places the boxes and edges of the map. A small map is one drawing of dagre. A large one has a drawing for each project,
 * so that a new edge changes only that one and takes little time.
 */
import { Graph, layout } from '@dagrejs/dagre';
import type { Party } from '../model/party.ts';

export const NODE = { width: 156, height: 48 };
/** The same for all texts, so that a new rate moves nothing. */
export const LABEL = { width: 112, height: 22 };
const PAD = 20;
const TITLE = 30;
const GAP = 44;
const ONE_DRAWING = { parties: 36, links: 70, idle: 10 };
/** Beyond this, dagre takes too long, and a grid is used. */
const MAX_LINKS = 150;
const MAX_IDLE = 4;

export interface Point {
  x: number;
  y: number;
}

/** `x` and `y` are the top left corner. */
export interface Box extends Point {
  width: number;
  height: number;
}

export interface Link {
  id: string;
  from: Party;
  to: Party;
}

export interface Route {
  points: Point[];
  label: Point;
  /** Not placed by dagre: it may cross boxes. */
  isDirect?: true;
}

export interface Drawing {
  width: number;
  height: number;
  /** Centers. */
  nodes: Map<string, Point>;
  routes: Map<string, Route>;
  groups: (Box & { title: string })[];
}

function grid(parties: readonly Party[]): Drawing {
  const columns = Math.ceil(Math.sqrt(parties.length / 2));
  const [dx, dy] = [NODE.width + PAD, NODE.height + PAD];
  const at = (index: number): Point => ({
    x: (index % columns) * dx + NODE.width / 2,
    y: Math.floor(index / columns) * dy + NODE.height / 2,
  });
  const nodes = new Map(parties.map(({ id }, index) => [id, at(index)]));
  const size = { width: columns * dx - PAD, height: Math.ceil(parties.length / columns) * dy - PAD };
  return { ...size, nodes, routes: new Map(), groups: [] };
}

/** Returns points from the side of one box to the side of another, level in each column, so that no box is crossed. */
function across(from: Point, stops: Point[], to: Point, widths: ReadonlyMap<number, number>): Point[] {
  const sign = Math.sign(to.x - from.x);
  const side = ({ x, y }: Point, toward: Point, direction: number): Point => ({
    x: x + (direction * NODE.width) / 2,
    y: y + Math.max(-16, Math.min(16, (toward.y - y) / 5)),
  });
  const level = stops.flatMap(({ x, y }) =>
    [-sign, sign].map((end) => ({ x: x + (end * widths.get(x)!) / 2, y })),
  );
  return [side(from, stops[0] ?? to, sign), ...level, side(to, stops.at(-1) ?? from, -sign)];
}

function layered(parties: readonly Party[], links: readonly Link[], hasGroups: boolean): Drawing {
  const graph = new Graph({ compound: hasGroups, multigraph: true });
  graph.setGraph({ rankdir: 'LR', nodesep: hasGroups ? 24 : 16, edgesep: hasGroups ? 22 : 8, ranksep: 56 });
  // dagre keeps names as keys of objects, where not every name is safe
  const keys = new Map(parties.map(({ id }, index) => [id, `n${index}`]));
  const projects = hasGroups ? [...new Set(parties.flatMap(({ project }) => project ?? []))] : [];
  for (const index of projects.keys()) graph.setNode(`g${index}`, {});
  for (const { id, project } of parties) {
    graph.setNode(keys.get(id)!, { ...NODE });
    if (hasGroups && project !== undefined) graph.setParent(keys.get(id)!, `g${projects.indexOf(project)}`);
  }
  const names = links.map(({ from, to }, index) => ({
    v: keys.get(from.id)!,
    w: keys.get(to.id)!,
    name: `e${index}`,
  }));
  // outside sites lie to the right of the services that their clients use
  for (const [index, { to }] of links.entries())
    graph.setEdge(names[index]!, { ...LABEL, labelpos: 'c', minlen: to.kind === 'outside' ? 2 : 1 });
  layout(graph);
  const nodes = new Map([...keys].map(([id, key]) => [id, graph.node(key) as Point]));
  const placed = names.map((name) => graph.edge(name) as Point & { points: Point[] });
  const columns = new Map([
    ...placed.map(({ x }) => [x, LABEL.width - 30] as const),
    ...[...nodes.values()].map(({ x }) => [x, NODE.width] as const),
  ]);
  const routes = links.map(({ id, from, to }, index): [string, Route] => {
    const { points, x, y } = placed[index]!;
    const stops = points.slice(1, -1).filter((point) => columns.has(point.x));
    return [id, { points: across(nodes.get(from.id)!, stops, nodes.get(to.id)!, columns), label: { x, y } }];
  });
  const groups = projects.map((title, index) => {
    const { x, y, width, height } = graph.node(`g${index}`) as Box;
    return { title, x: x - width / 2, y: y - height / 2 - 6, width, height: height + 2 };
  });
  const { width, height } = graph.graph() as Box;
  return { width, height, nodes, routes: new Map(routes), groups };
}

function draw(parties: readonly Party[], links: readonly Link[], hasGroups: boolean): Drawing {
  if (links.length > MAX_LINKS || (links.length === 0 && !hasGroups)) return grid(parties);
  try {
    return layered(parties, links, hasGroups);
  } catch {
    return grid(parties); // dagre fails on some graphs with parallel edges
  }
}

/** Arranges drawings in rows, each in a box with its title. */
function pack(parts: readonly [title: string, drawing: Drawing][]): Drawing {
  const area = parts.reduce((sum, [, { width, height }]) => sum + (width + 2 * GAP) * (height + 2 * GAP), 0);
  const rowWidth = Math.sqrt(area * 2.6);
  const all: Drawing = { width: 0, height: 0, nodes: new Map(), routes: new Map(), groups: [] };
  let [x, y] = [0, 0];
  for (const [title, part] of parts) {
    const size = { width: part.width + 2 * PAD, height: part.height + TITLE + PAD };
    if (x > 0 && x + size.width > rowWidth) [x, y] = [0, all.height + 2 * GAP];
    const [left, top] = [x + PAD, y + TITLE];
    const moved = (point: Point): Point => ({ x: point.x + left, y: point.y + top });
    for (const [id, point] of part.nodes) all.nodes.set(id, moved(point));
    for (const [id, { points, label }] of part.routes)
      all.routes.set(id, { points: points.map(moved), label: moved(label) });
    all.groups.push({ title, x, y, ...size });
    all.width = Math.max(all.width, x + size.width);
    all.height = Math.max(all.height, y + size.height);
    x += size.width + GAP;
  }
  return all;
}

/** `bend` keeps edges between the same boxes apart. */
function direct(from: Point, to: Point, bend: number): Route {
  const side = (Math.sign(to.x - from.x) || 1) * (NODE.width / 2);
  const isColumn = from.x === to.x;
  const [start, end] = [
    { x: from.x + side, y: from.y },
    { x: isColumn ? to.x + side : to.x - side, y: to.y },
  ];
  const label = { x: (start.x + end.x) / 2 + (isColumn ? LABEL.width : 0), y: (start.y + end.y) / 2 + bend };
  return { points: [start, label, end], label, isDirect: true };
}

const OTHERS = ['No project', 'Outside'];

function groupOf({ project, kind }: Party): string {
  return project ?? OTHERS[kind === 'outside' || kind === 'host' ? 1 : 0]!;
}

const byTitle = (a: string, b: string): number =>
  OTHERS.indexOf(a) - OTHERS.indexOf(b) || a.localeCompare(b, 'en', { numeric: true });

/** Returns the same drawing as long as the parties and links are the same. */
export class Layout {
  #last: { key: string; drawing: Drawing } | undefined;
  #parts = new Map<string, Drawing>();

  of(parties: readonly Party[], links: readonly Link[]): Drawing {
    const key = keyOf(parties, links);
    if (this.#last?.key !== key) this.#last = { key, drawing: this.#draw(parties, links) };
    return this.#last.drawing;
  }

  #draw(parties: readonly Party[], links: readonly Link[]): Drawing {
    const busy = new Set(links.flatMap(({ from, to }) => [from.id, to.id]));
    const between = links.filter(({ from, to }) => from.id !== to.id);
    const isSmall =
      parties.length <= ONE_DRAWING.parties &&
      links.length <= ONE_DRAWING.links &&
      parties.length - busy.size <= ONE_DRAWING.idle;
    const drawing =
      isSmall && between.length > 0 ? draw(parties, between, true) : this.#byGroup(parties, between);
    for (const { id, from, to } of links) {
      const bend = id.endsWith('allowed') ? 0 : LABEL.height + 6;
      if (!drawing.routes.has(id))
        drawing.routes.set(id, direct(drawing.nodes.get(from.id)!, drawing.nodes.get(to.id)!, bend));
    }
    return drawing;
  }

  #byGroup(parties: readonly Party[], links: readonly Link[]): Drawing {
    const before = this.#parts;
    this.#parts = new Map();
    const part = (members: Party[], inner: Link[]): Drawing => {
      const key = keyOf(members, inner);
      return this.#parts.set(key, before.get(key) ?? draw(members, inner, false)).get(key)!;
    };
    return pack(
      [...new Set(parties.map(groupOf))].toSorted(byTitle).flatMap((title): [string, Drawing][] => {
        const members = parties.filter((party) => groupOf(party) === title);
        const inner = links.filter(({ from, to }) => groupOf(from) === title && groupOf(to) === title);
        const linked = new Set(inner.flatMap(({ from, to }) => [from.id, to.id]));
        const idle = members.filter(({ id }) => !linked.has(id));
        if (inner.length === 0 || idle.length <= MAX_IDLE) return [[title, part(members, inner)]];
        const others = members.filter(({ id }) => linked.has(id));
        return [
          [title, part(others, inner)],
          [title, part(idle, [])],
        ];
      }),
    );
  }
}

function keyOf(parties: readonly Party[], links: readonly Link[]): string {
  return [...parties, ...links].map(({ id }) => id).join('\n');
}

/** Returns a smooth path that is level at each point. */
export function pathOf(points: readonly Point[]): string {
  const steps = points.map(({ x, y }, index) => {
    const before = points[index - 1];
    if (before === undefined) return `M${x} ${y}`;
    const middle = (before.x + x) / 2;
    return `C${middle} ${before.y} ${middle} ${y} ${x} ${y}`;
  });
  return steps.join('');
}
