/**
 * Networks that Docker is about to create. It asks for their pools before it sends their options, and the requests have
 * nothing in common. So mesh networks and others are not expected at the same time.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import type { Clock } from '../../base/core/index.ts';

/** Docker does not report a creation that fails before it reaches the driver. */
const EXPECTED_MS = 3_000;
const POLL_MS = 20;

export class ExpectedNetworks {
  readonly #clock: Clock;
  readonly #hasMesh: () => boolean;
  #expected: { isMesh: boolean; until: number }[] = [];

  /** Without a mesh, nothing is recorded and nothing waits. */
  constructor(clock: Clock, hasMesh: () => boolean) {
    this.#clock = clock;
    this.#hasMesh = hasMesh;
  }

  /** Whether the expected networks are mesh networks; undefined if none is expected. */
  get isMesh(): boolean | undefined {
    this.#expected = this.#expected.filter(({ until }) => until > this.#clock.now());
    return this.#expected[0]?.isMesh;
  }

  /** Waits until no network of the other kind is expected. */
  async add(isMesh: boolean): Promise<void> {
    if (!this.#hasMesh()) return;
    while (this.isMesh === !isMesh) await sleep(POLL_MS);
    this.#expected.push({ isMesh, until: this.#clock.now() + EXPECTED_MS });
  }

  /** Records that a network has its pools, or has failed. */
  remove(isMesh: boolean): void {
    if (this.isMesh === isMesh) this.#expected.shift();
  }
}
