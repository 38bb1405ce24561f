/**
 * Speeds up adding many files of traffic totals into one table, as `weir top --since` needs for a long time
 * (period-rows.ts reads the files).
 *
 * The table has a row for each edge, and each row keeps its totals in an array of its own. Adding millions of rows from
 * files to these scattered arrays would mostly wait for memory. So this class keeps all totals in one contiguous array
 * meanwhile. Each row of the table gets a position in that array, and `finish` copies the sums back.
 */
import { eachInSteps, type Steps } from '../../base/core/index.ts';
import { Column, COLUMNS, type EdgeTable, type Row } from './edge-table.ts';
import { free } from './history-file.ts';

export class RowSums {
  /** The totals: `COLUMNS` numbers for each position. `positionOf` may replace the array. */
  values = new Float64Array(COLUMNS);
  readonly #table: EdgeTable;
  readonly #rows: Row[] = [];
  readonly #positions = new Map<Row, number>();

  /** Nothing else may change the table until `finish`. */
  constructor(table: EdgeTable) {
    this.#table = table;
  }

  /** Returns the position of the row in which an edge is counted. */
  positionOf(key: string): number {
    const row = this.#table.rowOf(key);
    return this.#positions.get(row) ?? this.#add(row);
  }

  rowAt(position: number): Row {
    return this.#rows[position]!;
  }

  /**
   * A row of denials keeps its newest event (`flow`) as an example. Stores this one if it is newer than the row's. Call
   * it before the totals from the same file are added.
   */
  keepNewerFlow(position: number, flow: string, lastSeen: number): void {
    const row = this.rowAt(position);
    if (row[2] === undefined || lastSeen >= this.values[position * COLUMNS + Column.lastSeen]!) row[2] = flow;
  }

  /** Writes the totals to the table. */
  *finish(): Steps<void> {
    let at = 0;
    yield* eachInSteps(this.#rows, (row) => {
      for (let column = 0; column < COLUMNS; column++) row[1][column] = this.values[at++]!;
    });
    free(this.values.buffer);
  }

  #add(row: Row): number {
    const position = this.#rows.push(row) - 1;
    this.#positions.set(row, position);
    if (position * COLUMNS === this.values.length) {
      const smaller = this.values;
      (this.values = new Float64Array(2 * smaller.length)).set(smaller);
      free(smaller.buffer);
    }
    this.values.set(row[1], position * COLUMNS);
    return position;
  }
}
