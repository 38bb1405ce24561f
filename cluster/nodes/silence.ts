/**
 * Measures for how long other hosts have given no sign of life, so that only a dead one is removed or replaced. A host
 * whose agent is stopped still answers probes, and its containers still use their addresses, so it is not silent.
 *
 * The time is what this agent has seen on its own clock. It starts again with the agent, and while this host lacks etcd,
 * because it may then be the one that is cut off.
 */
import { monotonicClock } from '../../base/core/index.ts';
import type { Reachability } from '../health/prober.ts';

export interface Signs {
  /** Whether this host follows the shared store. */
  isConnected: () => boolean;
  /** Whether a host's agent has its entry in the shared store. */
  hasEntry: (name: string) => boolean;
  /** What the probes show; undefined for a host that is not probed. */
  reachability: (name: string) => Reachability | undefined;
}

export class Silence {
  readonly #signs: Signs;
  /** When each silent host was first found so. */
  readonly #since = new Map<string, number>();

  constructor(signs: Signs) {
    this.#signs = signs;
  }

  /** Whether a host certainly runs. An entry alone does not show that, because it outlasts its host by 30 seconds. */
  isAlive(name: string): boolean {
    return this.#signs.reachability(name) === 'reachable';
  }

  /** Notes which hosts are silent now. Call it after each change of the signs, with all hosts of the cluster. */
  review(names: Iterable<string>): void {
    const { isConnected, hasEntry, reachability } = this.#signs;
    const silent = [...names].filter(
      (name) =>
        isConnected() && !this.isAlive(name) && (reachability(name) === 'unreachable' || !hasEntry(name)),
    );
    for (const name of this.#since.keys()) if (!silent.includes(name)) this.#since.delete(name);
    for (const name of silent) if (!this.#since.has(name)) this.#since.set(name, monotonicClock.now());
  }

  /** Whether a host has been silent for this long, and its entry has ended. */
  hasLasted(name: string, seconds: number): boolean {
    const since = this.#since.get(name) ?? Infinity;
    return monotonicClock.now() - since >= seconds * 1000 && !this.#signs.hasEntry(name);
  }
}
