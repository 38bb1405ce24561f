/**
 * Holds the totals of a table's rows while files are added to it. They are contiguous in one array, because adding
 * millions of rows to a separate array for each edge would mostly wait for memory. An edge is a combination of client,
 * server, port and verdict, for which traffic is summed.
 *
 * A query for a long time adds many files (period-rows.ts). Each row of the table gets a "slot", its index in that array,
 * and `finish` copies the sums back.
 */
import { eachInSteps, type Steps } from '../../base/core/index.ts';
import { Column, COLUMNS, type EdgeTable, type Row } from './edge-table.ts';
import { free } from './history-file.ts';

export class RowSums {
  /** The columns of each slot. `slotOf` may replace the array. */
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

  /** Stores a flow in a slot's row if it is the newest. Call it before the totals of the flow's period are added. */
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
      const former = this.values;
      (this.values = new Float64Array(2 * former.length)).set(former);
      free(former.buffer);
    }
    this.values.set(row[1], slot * COLUMNS);
    return slot;
  }
}
