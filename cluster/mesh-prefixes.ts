/**
 * The address ranges of a mesh, as this host has to treat them. The range of a disconnected cluster stays closed for some
 * time, or packets of its former connections would leave by the default route, in the clear.
 */
import { isDeepStrictEqual } from 'node:util';
import { type Clock, Listeners, systemClock } from '../base/core/index.ts';
import type { Store } from '../base/kvstore/index.ts';
import { meshRanges, type MeshSettings } from './mesh-settings.ts';

const KEY = 'cluster/mesh/prefixes';
/** TCP repeats a segment for about 15 minutes. */
const CLOSED_MS = 60 * 60_000;

/** A range of another cluster. */
export interface ForeignRange {
  cluster: string;
  cidr: string;
  /** Only after the cluster was disconnected: when the range is opened, in milliseconds since the epoch. */
  closedUntil?: number;
  /** Whether its connections were ended after that. */
  isEnded?: true;
}

export interface MeshPrefixesOptions {
  /** Undefined on a single host, which may have left a cluster. */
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

  /** Returns the ranges of disconnected clusters whose connections have to be ended: at first, and before they are opened. */
  due(): ForeignRange[] {
    return this.foreign.filter(
      ({ closedUntil, isEnded }) => closedUntil !== undefined && (!isEnded || closedUntil <= this.#now()),
    );
  }

  /** Records that a range of `due` was handled. It stays closed for another period if sockets are still connected to it. */
  noteEnded(range: ForeignRange, hasSockets: boolean): void {
    const { closedUntil = 0 } = range;
    const isOver = closedUntil <= this.#now();
    const next = {
      ...range,
      isEnded: true as const,
      ...(isOver && { closedUntil: this.#now() + CLOSED_MS }),
    };
    this.#update(this.foreign.flatMap((each) => (each !== range ? each : isOver && !hasSockets ? [] : next)));
  }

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
