/**
 * Computes the positions on the map of `weir ui`, which shows who talks to whom, so that it is readable without zooming
 * if possible. Its boxes ("parties") are services, containers, hosts and external servers, or whole Compose projects
 * that are "folded" into one box. Its edges ("links") lead from clients to servers.
 *
 * The library dagre draws a small graph well, but a large one becomes slow and too big for the window, and any new edge can
 * move everything. So a small map is one dagre drawing. A larger one has a drawing for each project, and these are packed
 * to fill the window; a new edge then changes only one of them. Edges between projects are routed around the boxes by
 * router.ts. If the result is still too large, the boxes become smaller.
 *
 * Example: a map with 12 boxes and 15 edges is first tried as one drawing with large boxes, and is used if it fits at a
 * scale of at least 0.85. A map with 38 boxes in six projects gets six drawings with small boxes.
 */
import { Graph, layout } from '@dagrejs/dagre';
import { partyGroup, OTHERS } from '../model/fold.ts';
import { type Party, frameTitle } from '../model/party.ts';
import { type Area, CELL, type Extent, pathAround, type Point, Router } from './router.ts';

export interface Size {
  node: Extent;
  /** The size of an edge's label. It is the same for all texts, so that a new rate moves nothing. */
  label: Extent;
  /** The horizontal and vertical distance between boxes. */
  gap: Point;
  /** Whether boxes omit their caption, and labels their rate. */
  isCompact: boolean;
}

const ROOMY: Size = {
  node: { width: 156, height: 48 },
  label: { width: 112, height: 22 },
  gap: { x: 56, y: 20 },
  isCompact: false,
};
const COMPACT: Size = {
  node: { width: 128, height: 32 },
  label: { width: 56, height: 18 },
  gap: { x: 20, y: 10 },
  isCompact: true,
};
/**
 * The space for the map in a window of 1440 × 800. The real window's size is not used, so that resizing it moves
 * nothing.
 */
const FRAME = { width: 1392, height: 590 };
/** From this scale on, all texts are easy to read. */
const READABLE = 0.85;
const PAD = 12;
const TITLE = 30;
const GAP = 36;
/** The limits for drawing the whole map with dagre at once. `idle` counts boxes without an edge. */
const ONE_DRAWING = { parties: 36, links: 70, idle: 10 };
/** The most links in one dagre drawing. With more, dagre takes too long, and the boxes are put in a grid. */
const MAX_LINKS = 150;
/** The budget for routing around boxes, as links times grid cells. Further links get direct lines. */
const MAX_SEARCH = 1_000_000;
/** If a project has more boxes than this without an edge inside the project, these get a grid of their own. */
const MAX_IDLE = 4;
/** The title of the part that collects the boxes of folded projects. It gets no frame. */
const FOLDED = 'Folded';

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
  /** Set if the route was not computed by dagre. */
  isSelfRouted?: true;
  /** Set if the route goes around the boxes. Other self-routed lines may cross them. */
  isAround?: true;
  /** Set if there is no free position for the route's label. */
  isCovered?: true;
}

export interface Drawing extends Extent {
  size: Size;
  /** The center of each box, by the ID of its party. */
  nodes: Map<string, Point>;
  routes: Map<string, Route>;
  /** The frames around projects. */
  groups: (Box & { title: string })[];
}

/** Returns the scale at which a drawing fills `FRAME`. */
export function fitScale({ width, height }: Extent): number {
  return Math.min(FRAME.width / width, FRAME.height / height);
}

function grid(parties: readonly Party[], size: Size): Drawing {
  const { width, height } = size.node;
  const columns = Math.ceil(Math.sqrt(parties.length / 5));
  const [dx, dy] = [width + GAP, height + PAD];
  const at = (index: number): Point => ({
    x: (index % columns) * dx + width / 2,
    y: Math.floor(index / columns) * dy + height / 2,
  });
  const nodes = new Map(parties.map(({ id }, index) => [id, at(index)]));
  const extent = { width: columns * dx - GAP, height: Math.ceil(parties.length / columns) * dy - PAD };
  return { ...extent, size, nodes, routes: new Map(), groups: [] };
}

/**
 * Returns points from the side of one box to the side of another. The line is horizontal within each column, so that it
 * crosses no box.
 */
function pointsBetweenBoxes(
  [from, to]: [Point, Point],
  stops: Point[],
  widths: ReadonlyMap<number, number>,
  node: Extent,
): Point[] {
  const sign = Math.sign(to.x - from.x);
  const side = ({ x, y }: Point, toward: Point, direction: number): Point => ({
    x: x + (direction * node.width) / 2,
    y: y + Math.max(-node.height / 3, Math.min(node.height / 3, (toward.y - y) / 5)),
  });
  const level = stops.flatMap(({ x, y }) =>
    [-sign, sign].map((end) => ({ x: x + (end * widths.get(x)!) / 2, y })),
  );
  return [side(from, stops[0] ?? to, sign), ...level, side(to, stops.at(-1) ?? from, -sign)];
}

/** Lays out a graph with dagre, clients left of their servers. With `hasGroups`, each project gets a frame. */
function layered(parties: readonly Party[], links: readonly Link[], hasGroups: boolean, size: Size): Drawing {
  const { node, label, gap } = size;
  const graph = new Graph({ compound: hasGroups, multigraph: true });
  graph.setGraph({
    rankdir: 'LR',
    nodesep: gap.y + (hasGroups ? 4 : 0),
    edgesep: hasGroups ? 22 : 4,
    ranksep: gap.x,
  });
  // dagre keeps names as keys of objects, where not every name is safe
  const keys = new Map(parties.map(({ id }, index) => [id, `n${index}`]));
  const projects = hasGroups ? [...new Set(parties.flatMap((party) => frameTitle(party) ?? []))] : [];
  for (const index of projects.keys()) graph.setNode(`g${index}`, {});
  for (const party of parties) {
    const [{ id }, project] = [party, frameTitle(party)];
    graph.setNode(keys.get(id)!, { ...node });
    if (hasGroups && project !== undefined) graph.setParent(keys.get(id)!, `g${projects.indexOf(project)}`);
  }
  const names = links.map(({ from, to }, index) => ({
    v: keys.get(from.id)!,
    w: keys.get(to.id)!,
    name: `e${index}`,
  }));
  // external servers go further right than the services that their clients use
  for (const [index, { to }] of links.entries())
    graph.setEdge(names[index]!, {
      ...label,
      labelpos: 'c',
      minlen: to.kind === 'outside' && hasGroups ? 2 : 1,
    });
  layout(graph);
  const nodes = new Map([...keys].map(([id, key]) => [id, graph.node(key) as Point]));
  const placed = names.map((name) => graph.edge(name) as Point & { points: Point[] });
  const columns = new Map([
    ...placed.map(({ x }) => [x, label.width * 0.7] as const),
    ...[...nodes.values()].map(({ x }) => [x, node.width] as const),
  ]);
  const routes = links.map(({ id, from, to }, index): [string, Route] => {
    const { points, x, y } = placed[index]!;
    const stops = points.slice(1, -1).filter((point) => columns.has(point.x));
    return [
      id,
      {
        points: pointsBetweenBoxes([nodes.get(from.id)!, nodes.get(to.id)!], stops, columns, node),
        label: { x, y },
      },
    ];
  });
  const groups = projects.map((title, index) => {
    const { x, y, width, height } = graph.node(`g${index}`) as Box;
    return { title, x: x - width / 2, y: y - height / 2 - 6, width, height: height + 2 };
  });
  const { width, height } = graph.graph() as Box;
  return { width, height, size, nodes, routes: new Map(routes), groups };
}

/**
 * Lays out one drawing: with dagre if possible, and else as a grid without routes. With `hasGroups`, each project gets
 * a frame.
 */
function draw(parties: readonly Party[], links: readonly Link[], hasGroups: boolean, size: Size): Drawing {
  if (links.length > MAX_LINKS || (links.length === 0 && !hasGroups)) return grid(parties, size);
  try {
    return layered(parties, links, hasGroups, size);
  } catch {
    return grid(parties, size); // dagre fails on some graphs with parallel edges
  }
}

/** A separate drawing with the title of its frame, usually that of one project. */
type Part = [title: string, drawing: Drawing];

/** Positions the parts within a width. Each gets the highest free position, and the leftmost of those. */
function place(parts: readonly Part[], limit: number): Extent & { boxes: Box[] } {
  const boxes: Box[] = [];
  for (const [, part] of parts) {
    const [width, height] = [part.width + 2 * PAD, part.height + TITLE + PAD];
    const lefts = [0, ...new Set(boxes.map((box) => box.x + box.width + GAP))].filter(
      (x) => x === 0 || x + width <= limit,
    );
    const places = lefts.map((x): Box => {
      const above = boxes.filter((box) => box.x < x + width + GAP && x < box.x + box.width + GAP);
      return { x, y: Math.max(0, ...above.map((box) => box.y + box.height + GAP)), width, height };
    });
    boxes.push(places.toSorted((a, b) => a.y - b.y || a.x - b.x)[0]!);
  }
  const width = Math.max(1, ...boxes.map((box) => box.x + box.width));
  return { boxes, width, height: Math.max(1, ...boxes.map((box) => box.y + box.height)) };
}

/** Arranges drawings so that they fill the window best, each in a box with its title. */
function pack(parts: readonly Part[], size: Size): Drawing {
  const area = parts.reduce((sum, [, { width, height }]) => sum + (width + 2 * GAP) * (height + 2 * GAP), 0);
  const tries = [1, 1.2, 1.4, 1.55, 1.7, 1.85, 2, 2.3, 2.6].map((factor) =>
    place(parts, Math.sqrt(area) * factor),
  );
  const { boxes, width, height } = tries.toSorted((a, b) => fitScale(b) - fitScale(a))[0]!;
  const all: Drawing = { width, height, size, nodes: new Map(), routes: new Map(), groups: [] };
  for (const [index, [title, part]] of parts.entries()) {
    const box = boxes[index]!;
    const moved = ({ x, y }: Point): Point => ({ x: x + box.x + PAD, y: y + box.y + TITLE });
    for (const [id, point] of part.nodes) all.nodes.set(id, moved(point));
    for (const [id, { points, label }] of part.routes)
      all.routes.set(id, { points: points.map(moved), label: moved(label) });
    if (title !== FOLDED) all.groups.push({ title, ...box });
  }
  return all;
}

/** Returns a point of the curve that `svgPath` draws between two points; `share` is from 0 to 1. */
function along(start: Point, end: Point, share: number): Point {
  const x = share * (1.5 - 1.5 * share + share ** 2);
  const y = share ** 2 * (3 - 2 * share);
  return { x: start.x + (end.x - start.x) * x, y: start.y + (end.y - start.y) * y };
}

/**
 * The positions to try for a label, as fractions of the line. Those near the server come first, because the port is the
 * server's.
 */
const LABEL_FRACTIONS = Array.from({ length: 19 }, (_, index) =>
  index < 17 ? 0.85 - index * 0.05 : index * 0.05 + 0.05,
);

/** Returns a direct curve between two boxes. `bend` shifts it, to keep edges between the same boxes apart. */
function directRoute(
  [from, to]: [Point, Point],
  bend: number,
  { node, label }: Size,
  isFree: (at: Point) => boolean,
): Route {
  const isColumn = Math.abs(to.x - from.x) < node.width;
  const side = (isColumn ? 1 : Math.sign(to.x - from.x)) * (node.width / 2);
  const start = { x: from.x + side, y: from.y + bend };
  const end = { x: isColumn ? to.x + side : to.x - side, y: to.y + bend };
  const turn = { x: Math.max(start.x, end.x) + label.width * 0.7, y: (start.y + end.y) / 2 + bend };
  const points = isColumn ? [start, turn, end] : [start, end];
  const places = isColumn
    ? [turn, ...LABEL_FRACTIONS.map((share) => along(turn, end, share))]
    : LABEL_FRACTIONS.map((share) => along(start, end, share));
  const free = places.find(isFree);
  return {
    points,
    label: free ?? (isColumn ? turn : along(start, end, 0.5)),
    isSelfRouted: true,
    ...(free === undefined && { isCovered: true }),
  };
}

/** Returns a route through the router's points. Its label is near the server, but leaves room for the arrow. */
function routeAround(points: Point[], isFree: (at: Point) => boolean): Route {
  const free = points.slice(2, -3).findLast(isFree);
  const label = free ?? points[points.length >> 1]!;
  return {
    points,
    label,
    isSelfRouted: true,
    isAround: true,
    ...(free === undefined && { isCovered: true }),
  };
}

function createRouter(drawing: Drawing, boxes: Area[], texts: Area[]): Router {
  const router = new Router(drawing, boxes);
  for (const text of texts) router.avoidText(text);
  for (const { points } of drawing.routes.values()) router.avoidLine(points);
  for (const { x, y, width, height } of drawing.groups) {
    const [right, bottom] = [x + width, y + height];
    router.avoidLine([
      { x, y },
      { x: right, y },
      { x: right, y: bottom },
      { x, y: bottom },
      { x, y },
    ]);
  }
  return router;
}

/** Returns the end of a link's ID, which is a space and the outcome, as in " allowed" (model/fold.ts). */
const linkOutcome = ({ id }: Link): string => id.slice(id.lastIndexOf(' '));
const isAllowed = (link: Link): number => Number(linkOutcome(link) === ' allowed');

/** Returns a link's bundle. Lines with the same outcome may merge if they have the same client, or the same server. */
function bundleKey(link: Link, links: readonly Link[]): string {
  const sharing = (end: 'from' | 'to'): number =>
    links.filter((other) => other[end].id === link[end].id).length;
  const end = sharing('to') > sharing('from') ? 'to' : 'from';
  return `${end} ${link[end].id}${linkOutcome(link)}`;
}

/** Routes the links that dagre has not routed. Denials come first, so that their labels get the free positions. */
function routeRemainingLinks(drawing: Drawing, all: readonly Link[]): void {
  const { nodes, routes, size, groups, width, height } = drawing;
  const { node, label } = size;
  const links = all.filter(({ id }) => !routes.has(id)).toSorted((a, b) => isAllowed(a) - isAllowed(b));
  const boxes = [...nodes.values()].map(({ x, y }) => ({ x, y, ...node }));
  const texts = [
    ...[...routes.values()].map((route) => ({ ...route.label, ...label })),
    ...groups.map(({ x, y }) => ({ x: x + 50, y: y + 14, width: 80, height: 16 })),
  ];
  const isApart = (box: Area, { x, y }: Point): boolean =>
    Math.abs(box.x - x) * 2 >= box.width + label.width ||
    Math.abs(box.y - y) * 2 >= box.height + label.height;
  const isFree = (at: Point): boolean =>
    boxes.every((box) => isApart(box, at)) && texts.every((text) => isApart(text, at));
  let searchesLeft = Math.floor((MAX_SEARCH * CELL ** 2) / (width * height));
  const router = searchesLeft > 0 && links.length > 0 ? createRouter(drawing, boxes, texts) : undefined;
  for (const link of links) {
    const [from, to] = [nodes.get(link.from.id)!, nodes.get(link.to.id)!];
    const way =
      searchesLeft-- > 0
        ? router?.find({ ...from, ...node }, { ...to, ...node }, bundleKey(link, links))
        : undefined;
    const route =
      way === undefined
        ? directRoute([from, to], isAllowed(link) ? 0 : 8, size, isFree)
        : routeAround(way, isFree);
    routes.set(link.id, route);
    if (route.isCovered) continue;
    texts.push({ ...route.label, ...label });
    router?.avoidText(texts.at(-1)!);
  }
}

const partyPart = (party: Party): string => (party.kind === 'fold' ? FOLDED : partyGroup(party));

const byTitle = (a: string, b: string): number =>
  [FOLDED, ...OTHERS].indexOf(a) - [FOLDED, ...OTHERS].indexOf(b) ||
  a.localeCompare(b, 'en', { numeric: true });

/** Computes the drawing of a map, and caches it as long as the parties and links stay the same. */
export class Layout {
  #last: { key: string; drawing: Drawing } | undefined;
  /** The drawings of single projects from the last layout, so that unchanged ones are not computed again. */
  #parts = new Map<string, Drawing>();

  of(parties: readonly Party[], links: readonly Link[]): Drawing {
    const key = layoutKey(parties, links);
    if (this.#last?.key !== key) {
      const drawing = this.#draw(
        parties,
        links.filter(({ from, to }) => from.id !== to.id),
      );
      routeRemainingLinks(drawing, links);
      this.#last = { key, drawing };
    }
    return this.#last.drawing;
  }

  /** Returns the first kind of drawing that is readable, or else the one that can be shown largest. */
  #draw(parties: readonly Party[], links: readonly Link[]): Drawing {
    const busy = new Set(links.flatMap(({ from, to }) => [from.id, to.id]));
    const isSmall =
      parties.length <= ONE_DRAWING.parties &&
      links.length <= ONE_DRAWING.links &&
      parties.length - busy.size <= ONE_DRAWING.idle;
    const triesOneDrawing = isSmall && links.length > 0;
    const before = this.#parts;
    this.#parts = new Map();
    let best: Drawing | undefined;
    // a single drawing is slow, so try it with small boxes only if they can make it readable: they gain less than 50%
    const isAlmostReadable = (): boolean => triesOneDrawing && fitScale(best!) * 1.5 >= READABLE;
    const attempts = [
      () => (triesOneDrawing ? draw(parties, links, true, ROOMY) : undefined),
      () =>
        triesOneDrawing || parties.length > ONE_DRAWING.parties
          ? undefined
          : this.#byGroup(parties, links, ROOMY, before),
      () => (isAlmostReadable() ? draw(parties, links, true, COMPACT) : undefined),
      () => this.#byGroup(parties, links, COMPACT, before),
    ];
    for (const kind of attempts) {
      const drawing = kind();
      if (drawing !== undefined && (best === undefined || fitScale(drawing) > fitScale(best))) best = drawing;
      if (best !== undefined && fitScale(best) >= READABLE) break;
    }
    return best!;
  }

  /** Draws each project by itself and packs the drawings. `before` has the drawings that can be reused. */
  #byGroup(
    parties: readonly Party[],
    links: readonly Link[],
    size: Size,
    before: Map<string, Drawing>,
  ): Drawing {
    const part = (members: Party[], inner: Link[]): Drawing => {
      const key = `${size.isCompact} ${layoutKey(members, inner)}`;
      return this.#parts.set(key, before.get(key) ?? draw(members, inner, false, size)).get(key)!;
    };
    const parts = [...new Set(parties.map(partyPart))].toSorted(byTitle).flatMap((title): Part[] => {
      const members = parties.filter((party) => partyPart(party) === title);
      const inner = links.filter(({ from, to }) => partyPart(from) === title && partyPart(to) === title);
      const linked = new Set(inner.flatMap(({ from, to }) => [from.id, to.id]));
      const idle = members.filter(({ id }) => !linked.has(id));
      if (inner.length === 0 || idle.length <= MAX_IDLE) return [[title, part(members, inner)]];
      const others = members.filter(({ id }) => linked.has(id));
      return [
        [title, part(others, inner)],
        [title, part(idle, [])],
      ];
    });
    return pack(parts, size);
  }
}

function layoutKey(parties: readonly Party[], links: readonly Link[]): string {
  return [...parties, ...links].map(({ id }) => id).join('\n');
}

/** Returns the SVG path of a route. A curve is horizontal at each of its points. */
export function svgPath({ points, isAround }: Route): string {
  if (isAround) return pathAround(points);
  const steps = points.map(({ x, y }, index) => {
    const before = points[index - 1];
    if (before === undefined) return `M${x} ${y}`;
    const middle = (before.x + x) / 2;
    return `C${middle} ${before.y} ${middle} ${y} ${x} ${y}`;
  });
  return steps.join('');
}
