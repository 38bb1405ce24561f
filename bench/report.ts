/** Formats results as tables that are readable in a terminal and in Markdown. */
import type { Spread } from './spread.ts';

/** Target for a median. */
export type Bar = { atMost: number } | { atLeast: number };

/** A comparison between weir and Docker's bridge. */
export interface RatioRow {
  what: string;
  unit: string;
  base: number;
  value: number;
  ratio: Spread;
  /** Ratio of a second measurement of the base to the first one, which shows the measurement error. */
  again: Spread;
  rounds: number;
  bar?: Bar;
}

/** A value without a counterpart on the bridge. */
export interface FigureRow {
  what: string;
  unit: string;
  value: Spread;
  rounds: number;
  bar?: Bar;
}

export interface Report {
  title: string;
  /** Titles of the two columns of `ratios`. Default: bridge and weir. */
  sides?: [base: string, value: string];
  ratios?: RatioRow[];
  figures?: FigureRow[];
  /** A table with other columns. Its first row is the head, and a row that ends with NO has missed its target. */
  table?: string[][];
  notes?: string[];
}

export function isMet(median: number, bar: Bar | undefined): boolean {
  if (bar === undefined) return true;
  return 'atMost' in bar ? median <= bar.atMost : median >= bar.atLeast;
}

/** Returns whether the whole confidence interval of a ratio meets its target, or none of it. */
function verdict({ ratio: { low, high }, bar }: RatioRow): 'yes' | 'undecided' | 'NO' {
  if (isMet(low, bar) !== isMet(high, bar)) return 'undecided';
  return isMet(low, bar) ? 'yes' : 'NO';
}

export function missed({ ratios = [], figures = [], table = [] }: Report): string[] {
  return [
    ...table.filter((row) => row.at(-1) === 'NO').map(([what = '']) => ({ what })),
    ...ratios.filter((row) => verdict(row) === 'NO'),
    ...figures.filter(({ value, bar }) => !isMet(value.median, bar)),
  ].map(({ what }) => what);
}

export function formatReport(report: Report): string {
  const [base, value] = report.sides ?? ['bridge', 'weir'];
  const tables = report.table === undefined ? [] : [report.table];
  if (report.ratios !== undefined) {
    const head = ['what', base, value, `${value} / ${base}`, `${base} / ${base}`, 'rounds', 'bar', 'met'];
    tables.push([head, ...report.ratios.map(ratioCells)]);
  }
  if (report.figures !== undefined) {
    tables.push([
      ['what', 'min', 'median', 'max', 'rounds', 'bar', 'met'],
      ...report.figures.map(figureCells),
    ]);
  }
  return `## ${report.title}\n\n${[...tables.map(formatTable), ...(report.notes ?? [])].join('\n')}`;
}

function ratioCells(row: RatioRow): string[] {
  const { what, unit, base, value, ratio, again, rounds, bar } = row;
  const measured = [base, value].map((number) => `${figure(number)} ${unit}`);
  const met = barCells(bar, verdict(row), '×');
  return [what, ...measured, spreadText(ratio), spreadText(again), String(rounds), ...met];
}

function figureCells({ what, unit, value, rounds, bar }: FigureRow): string[] {
  const measured = [value.min, value.median, value.max].map((number) => `${figure(number)} ${unit}`);
  return [
    what,
    ...measured,
    String(rounds),
    ...barCells(bar, isMet(value.median, bar) ? 'yes' : 'NO', ` ${unit}`),
  ];
}

function barCells(bar: Bar | undefined, met: string, unit: string): [string, string] {
  if (bar === undefined) return ['', ''];
  const text = 'atMost' in bar ? `≤ ${bar.atMost}${unit}` : `≥ ${bar.atLeast}${unit}`;
  return [text, met];
}

/** Formats the median and its confidence interval. */
function spreadText({ low, median, high }: Spread): string {
  return `${median.toFixed(3)}× (${low.toFixed(3)} to ${high.toFixed(3)})`;
}

/** Formats with three significant digits. */
function figure(value: number): string {
  if (value >= 100) return Math.round(value).toLocaleString('en');
  return value.toPrecision(3);
}

function formatTable(rows: string[][]): string {
  const widths = (rows[0] ?? []).map((_, column) => Math.max(...rows.map((row) => row[column]?.length ?? 0)));
  const line = (cells: string[]): string =>
    `| ${cells.map((cell, column) => cell.padEnd(widths[column] ?? 0)).join(' | ')} |\n`;
  const [head = [], ...body] = rows;
  return [head, widths.map((width) => '-'.repeat(width)), ...body].map(line).join('');
}
