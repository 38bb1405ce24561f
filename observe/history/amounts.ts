/** The numbers that a container's chart shows of an edge, and their arithmetic. */
import type { EdgeKey } from './edge-key.ts';
import { Column } from './edge-table.ts';

/** The bytes are those that the edge's client has sent and received. */
export interface Amounts {
  readonly sent: number;
  readonly received: number;
  readonly connections: number;
  readonly denials: number;
}

export const NO_AMOUNTS: Amounts = { sent: 0, received: 0, connections: 0, denials: 0 };

export function rowAmounts({ verdict }: EdgeKey, totals: readonly number[]): Amounts {
  return {
    sent: totals[Column.sent]!,
    received: totals[Column.received]!,
    connections: totals[Column.accepted]!,
    denials: verdict === 'denied' ? totals[Column.drops]! + totals[Column.requests]! : 0,
  };
}

/** Applies an operation to each amount of `a`, with the same amount of `b`. */
export function combine(a: Amounts, b: Amounts, operation: (a: number, b: number) => number): Amounts {
  return {
    sent: operation(a.sent, b.sent),
    received: operation(a.received, b.received),
    connections: operation(a.connections, b.connections),
    denials: operation(a.denials, b.denials),
  };
}

export const add = (a: Amounts, b: Amounts): Amounts => combine(a, b, (x, y) => x + y);
export const multiply = (a: Amounts, b: Amounts): Amounts => combine(a, b, (x, y) => x * y);
export const divide = (a: Amounts, b: Amounts): Amounts => combine(a, b, (x, y) => (y === 0 ? 0 : x / y));
