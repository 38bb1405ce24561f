/** Makes the lines of a graph easier to follow, after dagre has laid it out. Both functions change the graph in place. */
import type { Graph } from '@dagrejs/dagre';

export interface Point {
  x: number;
  y: number;
}

/** dagre's result for an edge. `x` and `y` are the center of its label. */
export interface Placed extends Point {
  width: number;
  points: Point[];
  /** The number of lines that it stands for. */
  lanes: number;
}

const MAX_WIDENING = 90;

/** Returns each edge with its "stops": the centers of its boxes, and between them a point in each column. */
function listEdges(graph: Graph): { from: string; edge: Placed; stops: Point[] }[] {
  return graph.edges().map(({ v, w }: { v: string; w: string }) => {
    const edge = graph.edge(v, w) as Placed;
    return {
      from: v,
      edge,
      stops: [graph.node(v) as Point, ...edge.points.slice(1, -1), graph.node(w) as Point],
    };
  });
}

/** Swaps the stops of lines from one box, so that these do not cross. dagre often reverses their order next to a frame. */
export function untangle(graph: Graph): void {
  const columns = new Map<string, { edge: Placed; stop: Point; next: Point; depth: number }[]>();
  for (const { from, edge, stops } of listEdges(graph).filter((each) => each.edge.lanes === 1))
    for (const [depth, stop] of stops.slice(1, -1).entries()) {
      const key = `${Math.round(stop.x)} ${from}`;
      columns.set(key, [...(columns.get(key) ?? []), { edge, stop, next: stops[depth + 2]!, depth }]);
    }
  // the order in a column follows from that in the next one, so the farthest comes first
  for (const column of [...columns.values()].sort((a, b) => b[0]!.depth - a[0]!.depth)) {
    const heights = column.map(({ stop }) => stop.y).sort((a, b) => a - b);
    for (const [at, { edge, stop }] of column.sort((a, b) => a.next.y - b.next.y).entries()) {
      stop.y = heights[at]!;
      if (stop.x === edge.x) edge.y = stop.y;
    }
  }
}

/** Widens the gaps between columns in which lines are steep, because steep lines merge into one stroke. */
export function widenGaps(graph: Graph): void {
  const extra = new Map<number, number>();
  const places: Point[] = graph.nodes().map((name: string) => graph.node(name) as Point);
  for (const { edge, stops } of listEdges(graph)) {
    for (const [at, next] of stops.slice(1).entries()) {
      const x = Math.round(Math.max(next.x, stops[at]!.x));
      extra.set(x, Math.max(extra.get(x) ?? 0, Math.min(MAX_WIDENING, Math.abs(next.y - stops[at]!.y) / 4)));
    }
    places.push(edge, ...edge.points);
  }
  for (const place of places)
    place.x += [...extra].reduce((sum, [x, by]) => sum + (x <= Math.round(place.x) ? Math.round(by) : 0), 0);
}
