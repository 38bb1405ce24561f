/**
 * Keeps hosts that create networks at the same moment from choosing the same subnet. Docker requests a subnet before it
 * says whether the network is cluster-wide, so a host claims every subnet that it chooses (claims.ts). For example, it
 * creates the key "claims/subnets 10.210.4.0/24" in etcd, and deletes it when no network of the host has that subnet.
 *
 * Networks must also be created while etcd is away. The host then takes a subnet without a claim.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { cidrsOverlap, type Clock, KeyedLock, monotonicClock, parseCidr } from '../../base/core/index.ts';
import type { Store } from '../../base/kvstore/index.ts';
import { type Claims, SHARED } from './claims.ts';

const RANGE = 'subnets';
/** The key prefix of the cluster-wide networks in the shared store. The name of the network follows. */
export const NETWORKS = 'networks/';
/** The time for which a new network waits for a store that is not known to be away. */
const CLAIM_MS = 5_000;
/** The time in which a client that has created a network, such as Compose, is expected to create its next one. */
const NEXT_NETWORK_MS = 1_500;
/** The longest time that a busy dockerd is expected to need from a network's subnet to the call that creates it. */
const CREATION_MS = 10_000;

/** Yields the free subnets that overlap none of `taken`, the preferred one first. */
type Candidates = (taken: readonly string[]) => Iterable<string>;

/** The fields of a cluster-wide network's record that have subnets. */
interface NetworkRecord {
  IPAM?: { Config?: { Subnet?: string }[] };
  further?: string[];
}

export class SubnetClaims {
  /** The number of subnets that this process has begun to choose for new networks. */
  requests = 0;
  readonly #claims: Claims;
  readonly #shared: Store;
  readonly #clock: Clock;
  /** The claimed subnets that their callers have not put to use yet. */
  readonly #reserved = new Set<string>();
  readonly #lock = new KeyedLock();
  /** The number of calls of `forNetwork` and `withSubnet` that have not ended. */
  #running = 0;
  #creatingUntil = -Infinity;

  constructor(claims: Claims, shared: Store, clock: Clock = monotonicClock) {
    this.#claims = claims;
    this.#shared = shared;
    this.#clock = clock;
  }

  /** Whether a client is creating networks on this host. Their names are not known before they exist. */
  get isCreating(): boolean {
    return this.#running > 0 || this.#clock.now() < this.#creatingUntil;
  }

  /** Call it when a client's network has reached the driver. */
  noteNetwork(): void {
    this.#creatingUntil = this.#clock.now() + NEXT_NETWORK_MS;
  }

  /**
   * Claims the first subnet of a new network and calls `use` with it. Calls it without one if none is free or the shared
   * store does not answer.
   */
  forNetwork<T>(candidates: Candidates, use: (subnet?: string) => Promise<T>): Promise<T> {
    this.requests++;
    const claiming =
      this.#shared.isConnected === false ? Promise.resolve(undefined) : this.#claimInTurn(candidates);
    const isLate = sleep(CLAIM_MS, undefined, { ref: false });
    const using = Promise.race([claiming.catch(() => undefined), isLate]).then(use);
    const noted = using.then((result) => {
      this.#creatingUntil = this.#clock.now() + CREATION_MS;
      return result;
    });
    return this.#reserveDuring(claiming, noted);
  }

  /**
   * Claims a subnet and calls `use` with it, however slow the shared store is. Calls it without one only if none is free.
   * Rejects if the store is not reachable.
   */
  withSubnet<T>(candidates: Candidates, use: (subnet?: string) => Promise<T>): Promise<T> {
    const claiming = this.#claimInTurn(candidates);
    return this.#reserveDuring(claiming, claiming.then(use));
  }

  /** Releases the subnets that this host does not use. Rejects if the shared store is not reachable. */
  async releaseUnused(isUsed: (subnet: string) => boolean): Promise<void> {
    const isUnused = (subnet: string): boolean => this.#running === 0 && !isUsed(subnet);
    if (this.#claims.of(RANGE).some(isUnused)) await this.#claims.release(RANGE, isUnused);
  }

  /** Keeps the subnet of `claiming` from other callers and from `releaseUnused` until `using` has ended. */
  async #reserveDuring<T>(claiming: Promise<string | undefined>, using: Promise<T>): Promise<T> {
    this.#running++;
    try {
      return await using;
    } finally {
      this.#running--;
      claiming.then((subnet) => this.#reserved.delete(subnet ?? '')).catch(() => {});
    }
  }

  #claimInTurn(candidates: Candidates): Promise<string | undefined> {
    return this.#lock.run('', () => this.#claim(candidates));
  }

  async #claim(candidates: Candidates): Promise<string | undefined> {
    for (const lost: string[] = []; ;) {
      const taken = [...(await this.#takenElsewhere()), ...this.#reserved, ...lost];
      const [first] = candidates(taken);
      // The claim of a removed network is used again, so that a network that is created again keeps its subnet.
      const isOwn = first !== undefined && this.#claims.of(RANGE).includes(first);
      const subnet = isOwn ? first : await this.#claims.claim(RANGE, candidates(taken));
      if (subnet === undefined) return undefined;
      // Subnets of different sizes have different keys. Each host reads after it has written, so at least one of two
      // hosts sees that their subnets overlap.
      const others = await this.#takenElsewhere();
      if (!others.some((other) => cidrsOverlap(parseCidr(other), parseCidr(subnet)))) {
        this.#reserved.add(subnet);
        return subnet;
      }
      lost.push(subnet);
      await this.#claims.release(RANGE, (each) => each === subnet);
    }
  }

  /** Returns the subnets that other hosts have claimed, and those of the cluster-wide networks. */
  async #takenElsewhere(): Promise<string[]> {
    const prefix = `${SHARED}${RANGE} `;
    const [claims, networks] = await Promise.all([this.#shared.list(prefix), this.#shared.list(NETWORKS)]);
    return [
      ...claims.filter(({ value }) => !this.#claims.isOwn(value)).map(({ key }) => key.slice(prefix.length)),
      ...networks.flatMap(({ value }) => {
        const { IPAM, further = [] } = (value ?? {}) as NetworkRecord;
        return [...(IPAM?.Config ?? []).flatMap(({ Subnet }) => Subnet ?? []), ...further];
      }),
    ];
  }
}
