/**
 * The BPF programs track each connection in a table of fixed size, and refuse new connections when it is full
 * (bpf/lib/connection/table.h). This file warns of that in `weir status` and in the log, and names the containers with
 * the most connections, so that the operator can close some or enlarge the table.
 *
 * So that one container cannot fill the table, each endpoint has two quotas: one for the connections that it opens, and
 * one for those that it accepts. The code calls a quota a "share". A quota does not count the table's entries directly,
 * but references to them in a queue, called "tickets". So when the agent has deleted entries (a "sweep"), they still
 * count until `review` has their tickets discarded.
 */
import { setImmediate } from 'node:timers/promises';
import type { Log } from '../../base/core/index.ts';
import { DropReason } from '../../bpf/index.ts';
import type { DatapathObject } from '../../bpf/index.ts';
import { testRun } from '../../base/kernel/index.ts';
import type { EndpointTable } from './endpoint/table.ts';

const NEARLY_FULL = 0.9;
/** The fraction of the table that each share may always use, however full the table is. */
const MIN_SHARE = 1 / 256;
/** Number of shares that a warning names. */
const SHARES_IN_WARNING = 3;
/**
 * The number of tickets (table.h) that one run of the program `reclaim` checks, and the number of runs before yielding
 * to the event loop.
 */
const [TICKETS_PER_RUN, RUNS_PER_BATCH] = [64, 16];
/** A dummy packet. The kernel needs one to run `reclaim` on demand. */
const FRAME = Buffer.alloc(64);
const METRIC_DIRECTIONS = [0, 1, 2, 3];
const REFUSALS = [DropReason.DROP_SHARE_FULL, DropReason.DROP_CT_INSERT_FAILED];

export interface ConnectionLimitsOptions {
  object: Pick<DatapathObject, 'maps' | 'program'>;
  endpoints: Pick<EndpointTable, 'list'>;
  log: Log;
}

/** Open connections and their limit. The newest connections, up to 1/16 of the table, are not counted yet. */
export interface Occupancy {
  /** Whose connections these are, such as "from container web". */
  whose: string;
  open: number;
  limit: number;
}

export class ConnectionLimits {
  readonly #options: ConnectionLimitsOptions;
  #refusedBefore: number;
  /** Packets that were refused between the last two reviews. */
  #refused = 0;
  /** The state at the last review, so that the same warning is not logged again. */
  #logged = '';

  constructor(options: ConnectionLimitsOptions) {
    this.#options = options;
    this.#refusedBefore = this.#refusals();
  }

  /**
   * Returns the usage of the table, and that of each quota with the fullest one first. The limits repeat the formulas
   * of table.h. In the map `share`, index 0 has the sum of all others, and index 1 the connections that this host
   * forwards to other hosts. Endpoint N has 2N for the connections that it opens, and 2N + 1 for those that it accepts.
   */
  read(): { table: Occupancy; shares: Occupancy[] } {
    const { object, endpoints } = this.#options;
    const size = object.maps.ct.map.maxEntries;
    const openOf = (index: number): number => object.maps.share.get(index)?.open ?? 0;
    const table = { whose: 'of this host', open: openOf(0), limit: Math.floor((3 * size) / 4) };
    const share = (whose: string, index: number): Occupancy => {
      const open = openOf(index);
      const room = table.limit - (table.open - open);
      return { whose, open, limit: Math.floor(Math.max((4 * room) / 5, size * MIN_SHARE)) };
    };
    const shares = endpoints.list().flatMap(({ endpointId, owner }) => {
      const name = owner?.containerName ? `container ${owner.containerName}` : `endpoint ${endpointId}`;
      return [share(`from ${name}`, 2 * endpointId), share(`to ${name}`, 2 * endpointId + 1)];
    });
    shares.push(share('relayed to other hosts', 1));
    return { table, shares: shares.toSorted((a, b) => b.open / b.limit - a.open / a.limit) };
  }

  /** Returns one line with the fix, if new connections are refused or soon will be. */
  warning(): string | undefined {
    const problems = this.#nearlyFull().map(
      ({ whose, open, limit }) => `${open} of ${limit} connections ${whose} are open`,
    );
    if (this.#refused > 0) problems.push(`${this.#refused} new connections were refused recently`);
    if (problems.length === 0) return undefined;
    const larger = 2 * this.#options.object.maps.ct.map.maxEntries;
    return `${problems.join(', ')}: close unused connections, or set --bpf-map-size ct=${larger}`;
  }

  /** Stops counting the connections that a sweep has deleted, and logs a new warning. */
  async review(): Promise<void> {
    await this.#reclaim();
    const refusals = this.#refusals();
    [this.#refused, this.#refusedBefore] = [refusals - this.#refusedBefore, refusals];
    const state = `${this.#nearlyFull()
      .map(({ whose }) => whose)
      .toSorted()
      .join()} ${this.#refused > 0}`;
    const warning = this.warning();
    if (warning !== undefined && state !== this.#logged) this.#options.log.warn(warning);
    this.#logged = state;
  }

  #nearlyFull(): Occupancy[] {
    const { ct, share } = this.#options.object.maps;
    // No share has more connections than the whole table, so the containers' shares need not be read.
    if ((share.get(0)?.open ?? 0) < Math.floor(ct.map.maxEntries * MIN_SHARE) * NEARLY_FULL) return [];
    const { table, shares } = this.read();
    return [table, ...shares.slice(0, SHARES_IN_WARNING)].filter(
      ({ open, limit }) => open >= limit * NEARLY_FULL,
    );
  }

  /** Runs the BPF program that discards the tickets of deleted connections, often enough to check every ticket. */
  async #reclaim(): Promise<void> {
    const { object } = this.#options;
    // `open` counts the connections that were answered and are not closed, and `brief` all others.
    const { open = 0, brief = 0 } = object.maps.share.get(0) ?? {};
    for (
      let runsLeft = Math.ceil((open + brief) / TICKETS_PER_RUN);
      runsLeft > 0;
      runsLeft -= RUNS_PER_BATCH
    ) {
      testRun(object.program('reclaim'), { data: FRAME, repeat: Math.min(runsLeft, RUNS_PER_BATCH) });
      await setImmediate();
    }
  }

  /** Returns the total number of packets that were dropped because a share or the table was full. */
  #refusals(): number {
    const { metrics } = this.#options.object.maps;
    const indexes = REFUSALS.flatMap((reason) =>
      METRIC_DIRECTIONS.map((direction) => reason * METRIC_DIRECTIONS.length + direction),
    );
    return indexes.reduce((sum, index) => sum + Number(metrics.get(index)?.packets ?? 0n), 0);
  }
}
