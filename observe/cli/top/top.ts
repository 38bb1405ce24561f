/**
 * Implements `weir top`, which shows who talks to whom, and how much. Each line of its table is an edge: a combination
 * of client, server, port and verdict, for which the agents sum the traffic. In a terminal, it shows rates and keeps
 * them current. With `--since` or `--output`, or outside a terminal, it prints the table once.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import {
  type Client,
  CommandError,
  type Io,
  type OutputOptions,
  printable,
  type Screen,
  show,
  type Size,
} from '../../../base/command/index.ts';
import type { api } from '../../../base/core/index.ts';
import { coverageLines } from '../coverage.ts';
import { type Column, COLUMNS, type View } from './columns.ts';
import { selectEdges, type Selection } from './selection.ts';

const GAP = '  ';
/** Names are shortened to this width before any column is omitted. */
const NAME_WIDTH = 18;
const MIN_NAME_WIDTH = 8;
/** The columns that are omitted in a narrow window, in this order. */
const OMITTED_FIRST = ['latency', 'requests', 'connections', 'drops', 'unanswered', 'refused', 'errors'];

export interface TopOptions extends Selection, OutputOptions {
  since?: number;
  limit?: number;
}

/**
 * The time over which rates are measured. The agent sums traffic in periods of a few seconds and returns whole ones, so
 * its answer may cover up to twice this time.
 */
const RATE_SECONDS = 5;
const REFRESH_MS = 2_000;
const LIVE_TIMEOUT_MS = 10_000;

/**
 * Returns how to show totals: as rates over the longest time that a host covers, unless `--since` is given. One time must
 * serve for all edges, because an edge does not name its host. The longest fits best, because a host that covers less has
 * also contributed little.
 */
function historyView({ hosts }: api.History, { since }: TopOptions): View {
  const per = since === undefined ? Math.max(1, ...hosts.map(({ seconds = 0 }) => seconds)) : undefined;
  return { per, nowMs: Date.now() };
}

function nothingText({ edges }: api.History, { since }: TopOptions): string {
  if (edges.length > 0) return 'No edge matches.';
  return `No traffic was seen.${since === undefined ? ' For earlier traffic, add --since 1h.' : ''}`;
}

async function printOnce(io: Io, history: api.History, options: TopOptions): Promise<void> {
  for (const line of coverageLines(history, options.since ?? RATE_SECONDS)) io.err(`weir: ${line}\n`);
  const edges = selectEdges(history.edges, options).slice(0, options.limit);
  await show(io, options, { ...history, edges }, () => {
    const { lines } = edgeTable(edges, historyView(history, options));
    return `${lines.join('\n') || nothingText(history, options)}\n`;
  });
}

/** Breaks a sentence at spaces. */
function wrapped(text: string, columns: number): string[] {
  return text.match(new RegExp(`\\S.{0,${columns - 1}}(?= |$)|\\S{${columns}}`, 'g')) ?? [];
}

/** Returns the lines of one screen of the live view: notes, as many edges as fit, and a last line with help. */
function frame(history: api.History, options: TopOptions, problems: string[], size: Size): string[] {
  const notes = [...problems, ...coverageLines(history, RATE_SECONDS)];
  const head = notes.flatMap((note) => wrapped(note, size.columns)).slice(0, Math.ceil(size.rows / 3));
  const all = selectEdges(history.edges, options);
  // Three rows are not edges: an empty line, the headings and the last line.
  const edges = all.slice(0, Math.min(options.limit ?? Infinity, Math.max(1, size.rows - head.length - 3)));
  const { lines, omitted } = edgeTable(edges, historyView(history, options), size.columns, options.sort);
  const foot = [
    'q quits',
    ...(edges.length < all.length ? [`${edges.length} of ${all.length} edges`] : []),
    ...(omitted.length > 0 ? [`no room for ${omitted.join(', ')}`] : []),
  ];
  const body = lines.length > 0 || problems.length > 0 ? lines : [nothingText(history, options)];
  return [...head, '', ...body, foot.join('; ')].map((line) => line.slice(0, size.columns));
}

interface Watch {
  client: Client;
  screen: Screen;
  signal: AbortSignal;
}

/** Keeps the table current. While the agent does not answer, it shows the error and retries. */
async function watch(
  { client, screen, signal }: Watch,
  first: api.History,
  options: TopOptions,
): Promise<void> {
  let [history, problems] = [first, [] as string[]];
  while (!signal.aborted) {
    screen.draw((size) => frame(history, options, problems, size));
    try {
      await sleep(REFRESH_MS, undefined, { signal });
      history = await client.call('getHistory', {
        query: { seconds: RATE_SECONDS },
        signal,
        timeoutMs: LIVE_TIMEOUT_MS,
      });
      problems = [];
    } catch (error) {
      if (signal.aborted) return;
      history = { edges: [], hosts: [], unavailable: [] };
      problems = [`${printable((error as Error).message)}; trying again`];
    }
  }
}

export async function top(io: Io, client: Client, options: TopOptions): Promise<void> {
  const { since, output } = options;
  const history = await client
    .call('getHistory', { query: { seconds: since ?? RATE_SECONDS }, signal: io.interrupted })
    .catch((error: unknown) => {
      throw io.interrupted.aborted ? new CommandError('interrupted') : error;
    });
  const screen = since === undefined && output === undefined ? io.openScreen?.() : undefined;
  if (screen === undefined) return printOnce(io, history, options);
  try {
    await watch({ client, screen, signal: AbortSignal.any([screen.quit, io.interrupted]) }, history, options);
  } finally {
    screen.close();
  }
}

interface Filled extends Pick<Column, 'name' | 'isNumber'> {
  /** The cells of a column, of which the first is its heading. */
  cells: string[];
  width: number;
}

export interface EdgeTable {
  lines: string[];
  /** Names of the columns that had no room. */
  omitted: string[];
}

/** Returns the columns with their cells, without those that are empty for every edge. */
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

/**
 * Shortens the columns of client and server, the longer one first, until the table fits into `room` characters or they
 * have the width `least`.
 */
function narrowed(columns: readonly Filled[], room: number, least: number): Filled[] {
  const copy = columns.map((column) => ({ ...column }));
  while (totalWidth(copy) > room) {
    const longer = copy[0]!.width > copy[1]!.width ? copy[0]! : copy[1]!;
    if (longer.width <= least) break;
    longer.width--;
  }
  return copy;
}

/**
 * Makes the table fit into `room` characters: omits the columns of `OMITTED_FIRST` as needed, and then shortens the
 * names.
 */
function fitted(all: readonly Filled[], room: number, sort: string | undefined): Filled[] {
  let columns = all;
  for (const spare of OMITTED_FIRST.filter((name) => name !== sort))
    if (totalWidth(narrowed(columns, room, NAME_WIDTH)) > room)
      columns = columns.filter(({ name }) => name !== spare);
  return narrowed(columns, room, MIN_NAME_WIDTH);
}

/** Pads a cell to the width of its column, or replaces the middle of a longer text by "…". */
function cellText({ cells, width, isNumber }: Filled, row: number): string {
  const text = cells[row]!;
  if (text.length <= width) return isNumber ? text.padStart(width) : text.padEnd(width);
  const start = Math.floor((width - 1) / 2);
  return `${text.slice(0, start)}…${text.slice(start + 1 - width)}`;
}

/**
 * Formats the table of `weir top`, if need be for a narrow window. It leaves out columns that are empty everywhere. The
 * column `sort` stays, however small the `room` is.
 */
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
