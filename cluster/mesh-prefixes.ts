/**
 * Each cluster of a mesh has its own address ranges for containers. This file tracks these ranges for this host: this
 * cluster's (`own`) and the others' (`foreign`).
 *
 * After a cluster is disconnected, containers may still have connections to it. Their packets would leave by the
 * default route, unencrypted. So the range stays in `foreign` for an hour, and is blocked ("closed") during that time,
 * also across restarts. The caller ends the connections to the ranges that `due` returns, and then calls `noteEnded`.
 */
import { isDeepStrictEqual } from 'node:util';
import { type Clock, Listeners, systemClock } from '../base/core/index.ts';
import type { Store } from '../base/kvstore/index.ts';
import { meshRanges, type MeshSettings } from './mesh-settings.ts';

const KEY = 'cluster/mesh/prefixes';
/** How long the range of a disconnected cluster stays blocked. TCP retransmits a segment for about 15 minutes. */
const CLOSED_MS = 60 * 60_000;

/** A range of another cluster. */
export interface ForeignRange {
  cluster: string;
  cidr: string;
  /** The time at which the range is unblocked, in milliseconds since the epoch. It is set only after a disconnect. */
  closedUntil?: number;
  /** Whether the connections to the range were ended after the disconnect. */
  isEnded?: true;
}

export interface MeshPrefixesOptions {
  /** The mesh settings. They are undefined on a single host, which may still have ranges from a cluster that it has left. */
  settings: Pick<MeshSettings, 'self' | 'peers' | 'onChange'> | undefined;
  local: Pick<Store, 'get' | 'put'>;
  clock?: Clock;
}

export class MeshPrefixes {
  /** Called after `own` or `foreign` has changed. A listener must not throw. */
  readonly onChange = new Listeners();
  /** The ranges of this cluster's mesh networks; none before `weir mesh init`. */
  own: readonly string[] = [];
  /** The ranges of connected clusters, and those of disconnected ones that are still closed. */
  foreign: readonly ForeignRange[] = [];
  readonly #options: MeshPrefixesOptions;
  #stored: readonly ForeignRange[] = [];

  constructor(options: MeshPrefixesOptions) {
    this.#options = options;
  }

  /** Reads the ranges that this host has known, and follows the settings from then on. */
  async load(): Promise<void> {
    this.#stored = ((await this.#options.local.get(KEY))?.value ?? []) as ForeignRange[];
    this.#update(this.#stored);
    this.#options.settings?.onChange.add(() => this.#update(this.foreign));
  }

  /** Writes the foreign ranges to the local store, if they differ. */
  async save(): Promise<void> {
    const { foreign } = this;
    if (isDeepStrictEqual(foreign, this.#stored)) return;
    await this.#options.local.put(KEY, foreign);
    this.#stored = foreign;
  }

  /**
   * Returns the ranges of disconnected clusters whose connections must be ended now. That is due twice: right after the
   * disconnect, and before the range is unblocked.
   */
  due(): ForeignRange[] {
    return this.foreign.filter(
      ({ closedUntil, isEnded }) => closedUntil !== undefined && (!isEnded || closedUntil <= this.#now()),
    );
  }

  /** Records that a range of `due` was handled. It stays closed for another period if sockets are still connected to it. */
  noteEnded(range: ForeignRange, hasSockets: boolean): void {
    const { closedUntil = 0 } = range;
    const hasExpired = closedUntil <= this.#now();
    const next = {
      ...range,
      isEnded: true as const,
      ...(hasExpired && { closedUntil: this.#now() + CLOSED_MS }),
    };
    // The range is forgotten if its time is over and no socket uses it. Otherwise `next` replaces it.
    this.#update(
      this.foreign.flatMap((each) => (each !== range ? each : hasExpired && !hasSockets ? [] : next)),
    );
  }

  /** Recomputes both lists from the settings. A range of `known` that no connected cluster has any more becomes closed. */
  #update(known: readonly ForeignRange[]): void {
    const { self, peers } = this.#options.settings ?? {};
    const own = self === undefined ? [] : meshRanges(self);
    const connected = [...(peers?.values() ?? [])].flatMap((peer) =>
      meshRanges(peer).map((cidr) => ({ cluster: peer.name, cidr })),
    );
    const former = known
      .filter(({ cidr }) => !connected.some((range) => range.cidr === cidr))
      .map((range) => ('closedUntil' in range ? range : { ...range, closedUntil: this.#now() + CLOSED_MS }));
    const foreign = [...connected, ...former];
    if (isDeepStrictEqual([own, foreign], [this.own, this.foreign])) return;
    [this.own, this.foreign] = [own, foreign];
    this.onChange.emit();
  }

  #now(): number {
    return (this.#options.clock ?? systemClock).now();
  }
}
