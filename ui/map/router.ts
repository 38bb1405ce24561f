/**
 * Finds routes for the lines on the map of `weir ui`, which go around the boxes: a line behind a box would seem to
 * start or end there. layout.ts uses it for lines that the library dagre has not routed, such as those between
 * projects. It is a shortest-path search on a grid, in which turns and crossings cost extra.
 */

export interface Point {
  x: number;
  y: number;
}

export interface Extent {
  width: number;
  height: number;
}

/** `x` and `y` are the center. */
export type Area = Point & Extent;

/** The side of a grid cell, in units of the drawing. */
export const CELL = 8;
/** The number of extra cells on each side of the drawing. */
const BORDER = 3;
/** The extra costs of a turn, and of crossing a text or another line. Each cell costs 1 in addition. */
const COST = { turn: 5, text: 12, line: 3 };
/** The four directions: right, down, left, up. A `step` is an index of this list. */
const STEPS = [
  [1, 0],
  [0, 1],
  [-1, 0],
  [0, -1],
] as const;

/** Where a line meets a box: the point on its side, the cell in front of it, and the direction that leads away. */
interface Door {
  at: Point;
  cell: number;
  step: number;
}

export class Router {
  readonly #columns: number;
  readonly #costs: Float32Array;
  /** For each cell, the bundle of the last route through it. */
  readonly #bundles: (string | undefined)[];

  constructor({ width, height }: Extent, boxes: readonly Area[]) {
    this.#columns = Math.ceil(width / CELL) + 2 * BORDER + 1;
    this.#costs = new Float32Array(this.#columns * (Math.ceil(height / CELL) + 2 * BORDER + 1));
    this.#bundles = Array.from({ length: this.#costs.length });
    for (const box of boxes) this.#charge({ ...box, width: box.width + 4, height: box.height + 4 }, Infinity);
    // block the first column, so that no step wraps around to another row
    for (let cell = 0; cell < this.#costs.length; cell += this.#columns) this.#costs[cell] = Infinity;
  }

  avoidText(area: Area): void {
    this.#charge(area, COST.text);
  }

  avoidLine(points: readonly Point[]): void {
    for (const [index, a] of points.slice(1).entries()) {
      const b = points[index]!;
      const middle = { x: (a.x + b.x) / 2, y: (a.y + b.y) / 2 };
      this.#charge({ ...middle, width: Math.abs(a.x - b.x), height: Math.abs(a.y - b.y) }, COST.line);
    }
  }

  /**
   * Returns a point for each cell of a route, or undefined if there is none. `bundle` names a set of lines that may merge:
   * they share cells at no extra cost.
   */
  find(from: Area, to: Area, bundle: string): Point[] | undefined {
    const [starts, ends] = [this.#doors(from, 1), this.#doors(to, -1)];
    const cells = this.#search(starts, ends, bundle);
    if (cells === undefined) return undefined;
    for (const cell of cells) this.#bundles[cell] = bundle;
    const [start, end] = [
      starts.find(({ cell }) => cell === cells[0])!,
      ends.find(({ cell }) => cell === cells.at(-1))!,
    ];
    return [start.at, ...cells.map((cell) => this.#cellCentre(cell)), end.at];
  }

  /**
   * Runs Dijkstra's algorithm. A state is a cell together with the direction in which it was entered. It is the number
   * `cell * 4 + step`.
   */
  #search(starts: readonly Door[], ends: readonly Door[], bundle: string): number[] | undefined {
    // the predecessor of each state: -2 until the state is reached, and -1 for a start
    const before = new Int32Array(this.#costs.length * 4).fill(-2);
    // one queue for each total cost, with pairs of a state and its predecessor
    const queues: number[][] = [starts.flatMap(({ cell, step }) => [cell * 4 + step, -1])];
    const goals = new Set(ends.map(({ cell, step }) => cell * 4 + ((step + 2) % 4)));
    const offsets = STEPS.map(([dx, dy]) => dx + dy * this.#columns);
    for (let cost = 0; cost < queues.length; cost++) {
      const queue = queues[cost] ?? [];
      for (let at = 0; at < queue.length; at += 2) {
        const state = queue[at]!;
        if (before[state] !== -2) continue;
        before[state] = queue[at + 1]!;
        if (goals.has(state)) return cellsTo(state, before);
        // modulo 4, adding 3 turns left, 4 goes straight on, and 5 turns right
        for (let turn = 3; turn <= 5; turn++) {
          const step = (state + turn) % 4;
          const cell = (state >> 2) + offsets[step]!;
          const extra = this.#cellCost(cell, bundle) + (turn === 4 ? 0 : COST.turn);
          if (extra < Infinity) (queues[cost + 1 + extra] ??= []).push(cell * 4 + step, state);
        }
      }
    }
    return undefined;
  }

  #cellCost(cell: number, bundle: string): number {
    return (this.#costs[cell] ?? Infinity) + ((this.#bundles[cell] ?? bundle) === bundle ? 0 : COST.line);
  }

  /** Returns the points at which a line can meet a box. `shift` keeps outgoing lines apart from incoming ones. */
  #doors({ x, y, width, height }: Area, shift: number): Door[] {
    return STEPS.flatMap(([dx, dy], step) => {
      const side = {
        x: x + (dx * width) / 2 + Math.abs(dy) * shift * 2 * CELL,
        y: y + (dy * height) / 2 + Math.abs(dx) * shift * CELL,
      };
      const cell = this.#cellAt({ x: side.x + dx * (CELL + 3), y: side.y + dy * (CELL + 3) });
      const near = this.#cellCentre(cell);
      const at = dx === 0 ? { x: near.x, y: side.y } : { x: side.x, y: near.y };
      return this.#costs[cell] === Infinity ? [] : { at, cell, step };
    });
  }

  /** Raises the cost of each cell of an area to at least `cost`. */
  #charge({ x, y, width, height }: Area, cost: number): void {
    const first = this.#cellAt({ x: x - width / 2, y: y - height / 2 });
    const last = this.#cellAt({ x: x + width / 2, y: y + height / 2 });
    const span = (last - first) % this.#columns;
    for (let left = first; left <= last; left += this.#columns)
      for (let cell = left; cell <= left + span; cell++)
        this.#costs[cell] = Math.max(this.#costs[cell] ?? 0, cost);
  }

  #cellAt({ x, y }: Point): number {
    return (Math.round(y / CELL) + BORDER) * this.#columns + Math.round(x / CELL) + BORDER;
  }

  #cellCentre(cell: number): Point {
    return {
      x: ((cell % this.#columns) - BORDER) * CELL,
      y: (Math.floor(cell / this.#columns) - BORDER) * CELL,
    };
  }
}

function cellsTo(goal: number, before: Int32Array): number[] {
  const cells: number[] = [];
  for (let state = goal; state >= 0; state = before[state]!) cells.push(state >> 2);
  return cells.toReversed();
}

/** Returns an SVG path with round corners through the points of a route. */
export function pathAround(points: readonly Point[]): string {
  const steps = points.map(({ x, y }, index) => {
    const [a, b] = [points[index - 1], points[index + 1]];
    if (a === undefined || b === undefined) return `${a === undefined ? 'M' : 'L'}${x} ${y}`;
    if (a.x === b.x || a.y === b.y) return '';
    return `L${(a.x + x) / 2} ${(a.y + y) / 2}Q${x} ${y} ${(b.x + x) / 2} ${(b.y + y) / 2}`;
  });
  return steps.join('');
}
