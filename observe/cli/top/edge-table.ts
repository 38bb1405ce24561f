/** The table of `weir top`, if need be for a narrow window. */
import type { api } from '../../../base/core/index.ts';
import { type Column, COLUMNS, type View } from './columns.ts';

const GAP = '  ';
/** Names are shortened to this before columns are left out. */
const NAME_WIDTH = 18;
const MIN_NAME_WIDTH = 8;
/** In a narrow window, the first of these goes first. */
const SPARE = ['latency', 'requests', 'connections', 'drops', 'unanswered', 'refused', 'errors'];

interface Filled extends Pick<Column, 'name' | 'isNumber'> {
  /** The heading is the first. */
  cells: string[];
  width: number;
}

export interface EdgeTable {
  lines: string[];
  /** Names of the columns that had no room. */
  omitted: string[];
}

function filled(edges: readonly api.Edge[], view: View): Filled[] {
  return COLUMNS.flatMap((column) => {
    const texts = edges.map((edge) => column.text(edge, view));
    if (texts.every((text) => text === '')) return [];
    const cells = [column.name.replace('-', ' ').toUpperCase(), ...texts.map((text) => text || '-')];
    return { ...column, cells, width: cells.reduce((most, { length }) => Math.max(most, length), 0) };
  });
}

const totalWidth = (columns: readonly Filled[]): number =>
  columns.reduce((sum, { width }) => sum + width + GAP.length, -GAP.length);

/** Shortens the columns of client and server, the longer one first. */
function narrowed(columns: readonly Filled[], room: number, least: number): Filled[] {
  const copy = columns.map((column) => ({ ...column }));
  while (totalWidth(copy) > room) {
    const longer = copy[0]!.width > copy[1]!.width ? copy[0]! : copy[1]!;
    if (longer.width <= least) break;
    longer.width--;
  }
  return copy;
}

function fitted(all: readonly Filled[], room: number, sort: string | undefined): Filled[] {
  let columns = all;
  for (const spare of SPARE.filter((name) => name !== sort))
    if (totalWidth(narrowed(columns, room, NAME_WIDTH)) > room)
      columns = columns.filter(({ name }) => name !== spare);
  return narrowed(columns, room, MIN_NAME_WIDTH);
}

function cellText({ cells, width, isNumber }: Filled, row: number): string {
  const text = cells[row]!;
  if (text.length <= width) return isNumber ? text.padStart(width) : text.padEnd(width);
  const start = Math.floor((width - 1) / 2);
  return `${text.slice(0, start)}…${text.slice(start + 1 - width)}`;
}

/** Leaves out columns that are empty everywhere. The column `sort` stays, however small the `room` is. */
export function edgeTable(edges: readonly api.Edge[], view: View, room = Infinity, sort?: string): EdgeTable {
  if (edges.length === 0) return { lines: [], omitted: [] };
  const all = filled(edges, view);
  const columns = fitted(all, room, sort);
  const lineOf = (_: string, row: number): string => columns.map((column) => cellText(column, row)).join(GAP);
  return {
    lines: all[0]!.cells.map(lineOf).map((line) => line.trimEnd()),
    omitted: all.map(({ name }) => name).filter((name) => !columns.some((each) => each.name === name)),
  };
}
