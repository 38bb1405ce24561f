/**
 * Speeds up adding many files of traffic totals into one table, as `weir top --since` needs for a long time
 * (period-rows.ts reads the files).
 *
 * The table has a row for each "edge" (client, server, port and verdict), and each row keeps its totals in an array of
 * its own. Adding millions of rows from files to these scattered arrays would mostly wait for memory. So this class
 * keeps all totals in one contiguous array meanwhile. Each row of the table gets a "slot", its index in that array, and
 * `finish` copies the sums back.
 */
import { eachInSteps, type Steps } from '../../base/core/index.ts';
import { Column, COLUMNS, type EdgeTable, type Row } from './edge-table.ts';
import { free } from './history-file.ts';

export class RowSums {
  /** The totals: `COLUMNS` numbers for each slot. `slotOf` may replace the array. */
  values = new Float64Array(COLUMNS);
  readonly #table: EdgeTable;
  readonly #rows: Row[] = [];
  readonly #slots = new Map<Row, number>();

  /** Nothing else may change the table until `finish`. */
  constructor(table: EdgeTable) {
    this.#table = table;
  }

  /** Returns the slot of the row in which an edge is counted. */
  slotOf(key: string): number {
    const row = this.#table.rowOf(key);
    return this.#slots.get(row) ?? this.#add(row);
  }

  rowAt(slot: number): Row {
    return this.#rows[slot]!;
  }

  /**
   * A row of denials keeps its newest event (`flow`) as an example. Stores this one if it is newer than the row's. Call
   * it before the totals from the same file are added.
   */
  keepNewerFlow(slot: number, flow: string, lastSeen: number): void {
    const row = this.rowAt(slot);
    if (row[2] === undefined || lastSeen >= this.values[slot * COLUMNS + Column.lastSeen]!) row[2] = flow;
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
    const slot = this.#rows.push(row) - 1;
    this.#slots.set(row, slot);
    if (slot * COLUMNS === this.values.length) {
      const smaller = this.values;
      (this.values = new Float64Array(2 * smaller.length)).set(smaller);
      free(smaller.buffer);
    }
    this.values.set(row[1], slot * COLUMNS);
    return slot;
  }
}
