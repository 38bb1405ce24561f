/**
 * Computes the positions on the map of `weir ui` with the library dagre: clients are left of their servers, and the boxes
 * of an open project are in a frame. The caller measures the boxes, so this file knows nothing about their content.
 *
 * One drawing of everything would be slow and tall, and a new line could move every box. So each "island", a set of
 * boxes that lines or frames connect, is laid out alone and remembered. The islands are then packed into rows.
 */
import { Graph, layout } from '@dagrejs/dagre';
import { type Placed, type Point, untangle, widenGaps } from './bends.ts';

export interface Extent {
  width: number;
  height: number;
}

/** `x` and `y` are the top left corner. */
export type Area = Point & Extent;

export interface Node extends Extent {
  id: string;
  /** The title of the frame around it. */
  frame: string | undefined;
}

export interface Link {
  id: string;
  from: string;
  to: string;
  labelWidth: number;
}

export interface Route {
  /** From client to server. The line is horizontal at each point. */
  points: Point[];
  /** The center of the label. */
  label: Point;
}

export interface Drawing extends Extent {
  nodes: Map<string, Area>;
  frames: Map<string, Area>;
  routes: Map<string, Route>;
}

interface Island {
  nodes: Node[];
  links: Link[];
}

/** A way to arrange an island. `align` is dagre's option, which puts a box at the height of its first or last neighbor. */
interface Style {
  columns: number;
  align?: 'UL' | 'DR';
}

/** These are tried if an island is too tall for the window. */
const STYLES: Style[] = [
  { columns: 1, align: 'UL' },
  { columns: 2 },
  { columns: 2, align: 'DR' },
  { columns: 3 },
  { columns: 3, align: 'UL' },
];
/** The space for the map in a window of 1440 × 900. The real size is not used, so that resizing moves nothing. */
const WINDOW = { width: 1400, height: 680 };
const LABEL_HEIGHT = 26;
/** The height of a frame's title, and the distance between a frame and its boxes. */
const [TITLE, PAD] = [32, 12];
const GAP = 28;
/** The limit of lines up to which an island is tried in several styles. */
const MAX_STYLED_LINKS = 40;

/** Returns the scale at which a drawing fills `WINDOW`. */
export const fitScale = ({ width, height }: Extent): number =>
  Math.min(WINDOW.width / width, WINDOW.height / height);

function grouped<T>(items: readonly T[], keyOf: (item: T) => string): Map<string, T[]> {
  const groups = new Map<string, T[]>();
  for (const item of items) {
    const key = keyOf(item);
    if (!groups.has(key)) groups.set(key, []);
    groups.get(key)!.push(item);
  }
  return groups;
}

function findIslands(nodes: readonly Node[], links: readonly Link[]): Island[] {
  const parents = new Map<string, string>();
  const root = (id: string): string => (parents.has(id) ? root(parents.get(id)!) : id);
  const join = (a: string, b: string): unknown => root(a) !== root(b) && parents.set(root(a), root(b));
  for (const { id, frame } of nodes) if (frame !== undefined) join(id, `\n${frame}`);
  for (const { from, to } of links) join(from, to);
  const linksOf = grouped(links, ({ from }) => root(from));
  return [...grouped(nodes, ({ id }) => root(id))].map(([id, own]) => ({
    nodes: own,
    links: linksOf.get(id) ?? [],
  }));
}

function around(areas: readonly Area[]): Area {
  const [x, y] = [Math.min(...areas.map((each) => each.x)), Math.min(...areas.map((each) => each.y))];
  const width = Math.max(...areas.map((each) => each.x + each.width)) - x;
  return { x, y, width, height: Math.max(...areas.map((each) => each.y + each.height)) - y };
}

/**
 * Builds dagre's graph. All links between two boxes are one "bundle", because dagre fails on some parallel edges. The
 * boxes that are only servers are dealt into so many `columns`, or a proxy with 15 servers would yield one tall column.
 */
function buildGraph({ nodes }: Island, bundles: readonly Link[][], { columns, align }: Style): Graph {
  const graph = new Graph({ compound: true });
  // dagre leaves the sum of both distances around a frame, which must hold its title
  const gaps = nodes.some(({ frame }) => frame) ? { nodesep: 22, edgesep: 22 } : { nodesep: 16, edgesep: 12 };
  graph.setGraph({ rankdir: 'LR', ranksep: 40, ...gaps, ...(align && { align }) });
  // dagre keeps names as keys of objects, where not every name is safe
  for (const { id, width, height } of nodes) graph.setNode(`n${id}`, { width, height });
  for (const [title, members] of grouped(nodes, ({ frame }) => frame ?? '')) {
    if (title === '') continue;
    graph.setNode(`f${title}`, {});
    for (const { id } of members) graph.setParent(`n${id}`, `f${title}`);
  }
  const clients = new Set(bundles.map(([first]) => first!.from));
  const leaves = nodes.filter(({ id, frame }) => !clients.has(id) && frame === undefined).map(({ id }) => id);
  for (const bundle of bundles) {
    const { from, to } = bundle[0]!;
    graph.setEdge(`n${from}`, `n${to}`, {
      width: Math.max(...bundle.map(({ labelWidth }) => labelWidth)),
      height: bundle.length * LABEL_HEIGHT - 12,
      labelpos: 'c',
      lanes: bundle.length,
      minlen: 1 + (Math.max(0, leaves.indexOf(to)) % columns),
    });
  }
  return graph;
}

/** Moves the ends of lines apart that meet at one side of a box, in the order in which they arrive. */
function spreadEnds(links: readonly Link[], { nodes, routes }: Pick<Drawing, 'nodes' | 'routes'>): void {
  const ends = links.flatMap(({ id, from, to }) => {
    const { points } = routes.get(id)!;
    return [
      { box: from, end: points[0]!, next: points[2]! },
      { box: to, end: points.at(-1)!, next: points.at(-3)! },
    ];
  });
  for (const side of grouped(ends, ({ box, end }) => `${end.x} ${box}`).values()) {
    const { y, height } = nodes.get(side[0]!.box)!;
    const step = Math.min(14, (height - 12) / side.length);
    side.sort((a, b) => a.next.y - b.next.y);
    for (const [at, { end }] of side.entries()) end.y = y + height / 2 + (at - (side.length - 1) / 2) * step;
  }
  // the second point leads the line straight out of its column
  for (const { points } of routes.values())
    [points[1]!.y, points.at(-2)!.y] = [points[0]!.y, points.at(-1)!.y];
}

/** Returns the routes of the bundles. A line is horizontal within each column, so that it crosses no box. */
function findRoutes(graph: Graph, bundles: readonly Link[][], nodes: Drawing['nodes']): Drawing['routes'] {
  const edgeOf = ([first]: Link[]): Placed => graph.edge(`n${first!.from}`, `n${first!.to}`);
  const columns = new Map<number, number>();
  const middles = [...nodes.values()].map(({ x, width }) => ({ x: x + width / 2, width }));
  for (const { x, width } of [...middles, ...bundles.map(edgeOf)])
    columns.set(Math.round(x), Math.max(width, columns.get(Math.round(x)) ?? 0));
  const half = (x: number): number => (columns.get(Math.round(x)) ?? 0) / 2;
  const routes = new Map<string, Route>();
  for (const bundle of bundles) {
    const edge = edgeOf(bundle);
    const [from, to] = [nodes.get(bundle[0]!.from)!, nodes.get(bundle[0]!.to)!];
    const sign = Math.sign(to.x - from.x);
    const side = ({ x, width }: Area, toward: number): Point[] =>
      [width / 2, half(x + width / 2)].map((reach) => ({ x: x + width / 2 + toward * reach, y: 0 }));
    for (const [at, link] of bundle.entries()) {
      const lane = at - (bundle.length - 1) / 2;
      const stops = edge.points.slice(1, -1).flatMap(({ x, y }) => {
        const offset = lane * (x === edge.x ? LABEL_HEIGHT : 5);
        return [-sign, sign].map((end) => ({ x: x + end * half(x), y: y + offset }));
      });
      const points = [...side(from, sign), ...stops, ...side(to, -sign).reverse()];
      if (link.from !== bundle[0]!.from) points.reverse();
      routes.set(link.id, { points, label: { x: edge.x, y: edge.y + lane * LABEL_HEIGHT } });
    }
  }
  return routes;
}

/** Joins drawings, each moved by its offset. The result's top left corner is that of the offsets' coordinates. */
function merge(placed: readonly [Drawing, Point][], extent: Extent): Drawing {
  const whole: Drawing = { ...extent, nodes: new Map(), frames: new Map(), routes: new Map() };
  for (const [{ nodes, frames, routes }, by] of placed) {
    const move = <T extends Point>(each: T): T => ({ ...each, x: each.x + by.x, y: each.y + by.y });
    for (const [id, area] of nodes) whole.nodes.set(id, move(area));
    for (const [title, area] of frames) whole.frames.set(title, move(area));
    for (const [id, { points, label }] of routes)
      whole.routes.set(id, { points: points.map(move), label: move(label) });
  }
  return whole;
}

function drawInStyle(island: Island, style: Style): Drawing {
  const bundles = [...grouped(island.links, ({ from, to }) => [from, to].sort().join('\n')).values()];
  const graph = buildGraph(island, bundles, style);
  layout(graph);
  if (island.nodes.some(({ frame }) => frame)) untangle(graph);
  widenGaps(graph);
  const nodes = new Map<string, Area>();
  for (const { id, width, height } of island.nodes) {
    const { x, y } = graph.node(`n${id}`) as Point;
    nodes.set(id, { x: x - width / 2, y: y - height / 2, width, height });
  }
  const frames = new Map<string, Area>();
  for (const [title, members] of grouped(island.nodes, ({ frame }) => frame ?? '')) {
    if (title === '') continue;
    const { x, y, width, height } = around(members.map(({ id }) => nodes.get(id)!));
    frames.set(title, { x: x - PAD, y: y - TITLE, width: width + 2 * PAD, height: height + TITLE + PAD });
  }
  const routes = findRoutes(graph, bundles, nodes);
  spreadEnds(island.links, { nodes, routes });
  const labels = [...routes.values()].flatMap(({ points }) =>
    points.map(({ x, y }) => ({ x, y: y - LABEL_HEIGHT / 2, width: 0, height: LABEL_HEIGHT })),
  );
  const { x, y, ...extent } = around([...nodes.values(), ...frames.values(), ...labels]);
  return merge(
    [
      [
        { ...extent, nodes, frames, routes },
        { x: -x, y: -y },
      ],
    ],
    extent,
  );
}

const largest = (drawings: Drawing[]): Drawing =>
  drawings.reduce((best, each) => (Math.min(1, fitScale(each)) > fitScale(best) * 1.02 ? each : best));

function drawIsland(island: Island): Drawing {
  const plain = drawInStyle(island, { columns: 1 });
  // frames make dagre several times slower
  const isSlow = island.links.length > MAX_STYLED_LINKS || plain.frames.size > 0;
  if (plain.height <= WINDOW.height || isSlow) return plain;
  return largest([plain, ...STYLES.map((style) => drawInStyle(island, style))]);
}

/** Returns the areas that the boxes, frames and lines of a drawing cover. */
function coveredAreas({ nodes, frames, routes }: Drawing): Area[] {
  const stretches = [...routes.values()].flatMap(({ points }) =>
    points
      .slice(1)
      .map((point, at) => around([point, points[at]!].map((end) => ({ ...end, width: 0, height: 0 })))),
  );
  return [...nodes.values(), ...frames.values(), ...stretches];
}

/**
 * Puts each drawing at the highest, and then leftmost, free place within a width. The first one is the largest, and the
 * others may fill its empty lower corners.
 */
function pack(drawings: readonly Drawing[], width: number): Drawing {
  const taken: Area[] = [];
  const placed = drawings.map((drawing): [Drawing, Point] => {
    const places = [0, ...new Set(taken.map((each) => each.x + each.width + GAP))]
      .filter((x) => x === 0 || x + drawing.width <= width)
      .map((x) => {
        const above = taken.filter(
          (each) => each.x < x + drawing.width + GAP && x < each.x + each.width + GAP,
        );
        return { x, y: Math.max(0, ...above.map((each) => each.y + each.height + GAP)) };
      });
    const place = places.sort((a, b) => a.y - b.y || a.x - b.x)[0]!;
    taken.push(
      ...(taken.length === 0
        ? coveredAreas(drawing)
        : [{ ...place, width: drawing.width, height: drawing.height }]),
    );
    return [drawing, place];
  });
  const whole = around(placed.map(([drawing, place]) => ({ ...drawing, ...place })));
  return merge(placed, { width: whole.width, height: whole.height });
}

export class Layout {
  #islands = new Map<string, Drawing>();
  #last: { key: string; drawing: Drawing | undefined } | undefined;

  /** Returns the same object as long as the input is the same. Returns undefined if dagre fails on the graph. */
  of(nodes: readonly Node[], links: readonly Link[]): Drawing | undefined {
    const key = JSON.stringify([nodes, links]);
    if (this.#last?.key === key) return this.#last.drawing;
    this.#last = { key, drawing: undefined };
    try {
      this.#last.drawing = this.#draw(findIslands(nodes, links));
    } catch (error) {
      reportError(error);
    }
    return this.#last.drawing;
  }

  #draw(islands: readonly Island[]): Drawing {
    const known = this.#islands;
    this.#islands = new Map();
    const drawings = islands
      .toSorted((a, b) => b.nodes.length - a.nodes.length)
      .map((island) => {
        const key = JSON.stringify(island);
        const drawing = known.get(key) ?? drawIsland(island);
        this.#islands.set(key, drawing);
        return drawing;
      });
    return largest([1, 1.2, 1.6].map((factor) => pack(drawings, WINDOW.width * factor)));
  }
}

/** Returns the `d` of an SVG path that joins the points with curves. */
export function svgPath({ points }: Route): string {
  const curves = points.slice(1).map(({ x, y }, at) => {
    const [last, middle] = [points[at]!, (points[at]!.x + x) / 2];
    return last.x === x && last.y === y ? '' : `C${middle} ${last.y} ${middle} ${y} ${x} ${y}`;
  });
  return `M${points[0]!.x} ${points[0]!.y}${curves.join('')}`;
}
