/**
 * Formats the tables and "Name: value" lists that weir's commands print. Columns are as wide as their content and three
 * spaces apart.
 */
import { printable } from './io.ts';

/** An array is printed with one item per line. */
export type Cell = string | number | readonly string[];

const GAP = '   ';

function cellLines(cell: Cell): string[] {
  const items = Array.isArray(cell) ? (cell as readonly string[]) : [String(cell)];
  return items.map(printable);
}

/** Returns a table, without spaces at the end of lines. */
export function table(headers: readonly Cell[] | undefined, rows: readonly (readonly Cell[])[]): string {
  const all = [...(headers === undefined ? [] : [headers]), ...rows].map((row) => row.map(cellLines));
  const widths: number[] = [];
  for (const row of all) {
    for (const [i, lines] of row.entries())
      widths[i] = Math.max(widths[i] ?? 0, ...lines.map((line) => line.length));
  }
  // One long value in the last column would otherwise make each line as long, until it is trimmed.
  widths.pop();
  const lines = all.flatMap((row) =>
    Array.from({ length: Math.max(1, ...row.map((cell) => cell.length)) }, (_, i) =>
      row
        .map((cell, column) => (cell[i] ?? '').padEnd(widths[column] ?? 0))
        .join(GAP)
        .trimEnd(),
    ),
  );
  return lines.map((line) => `${line}\n`).join('');
}

/** Returns lines of the form "Name:   value". */
export function facts(pairs: readonly (readonly [string, Cell])[]): string {
  return table(
    undefined,
    pairs.map(([name, value]) => [`${name}:`, value]),
  );
}

/** Returns "10.0.0.1:80" or "[fd00::1]:80". */
export function hostPort(address: string, port: number): string {
  return address.includes(':') ? `[${address}]:${port}` : `${address}:${port}`;
}
