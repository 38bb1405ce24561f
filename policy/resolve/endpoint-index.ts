/**
 * An index of container identities by label. To compute the policy of an endpoint, resolve.ts needs all peers that each
 * selector of its rules matches, and testing every identity against every selector would be slow on a large cluster.
 * The "endpoints" here are such identities, as opposed to those of hosts or address ranges.
 */
import { RESERVED, isEndpointIdentity, isMeshIdentity } from '../../base/identity/index.ts';
import type { Peer } from './isolation.ts';
import { LabelIndex } from './label-index.ts';
import type { Selector } from './selector.ts';

const NONE: ReadonlySet<Peer> = new Set();
/** Endpoints without known labels. Like other reserved identities, they are always among the peers. */
const INIT: Peer = { id: RESERVED.init, labels: ['reserved:init'] };

/**
 * Indexes the endpoints among a set of peers by label. To find those that a selector matches, it checks only the ones
 * with a label that the selector needs. Iterating yields the endpoints of this cluster.
 */
export class EndpointIndex implements Iterable<Peer> {
  /** The endpoints of this cluster. Those of other clusters are in `#ofMesh`. */
  readonly #all = new Set<Peer>();
  readonly #ofMesh = new Set<Peer>();
  readonly #byId = new Map<number, Peer>();
  /** The endpoints, keyed by each of their labels as "name=value". */
  readonly #byLabel = new Map<string, Set<Peer>>();

  constructor(peers: Iterable<Peer> = []) {
    this.#insert(INIT);
    for (const peer of peers) this.add(peer);
  }

  [Symbol.iterator](): Iterator<Peer> {
    return this.#all[Symbol.iterator]();
  }

  /** The endpoints of other clusters, the oldest first. */
  get ofMesh(): ReadonlySet<Peer> {
    return this.#ofMesh;
  }

  get(id: number): Peer | undefined {
    return this.#byId.get(id);
  }

  /** Ignores peers that are not endpoints. */
  add(peer: Peer): void {
    if (isEndpointIdentity(peer.id)) this.#insert(peer);
  }

  #insert(endpoint: Peer): void {
    this.#clusterSetOf(endpoint).add(endpoint);
    this.#byId.set(endpoint.id, endpoint);
    for (const label of LabelIndex.of(endpoint.labels).texts()) {
      const present = this.#byLabel.get(label);
      if (present === undefined) this.#byLabel.set(label, new Set([endpoint]));
      else present.add(endpoint);
    }
  }

  #clusterSetOf({ id }: Peer): Set<Peer> {
    return isMeshIdentity(id) ? this.#ofMesh : this.#all;
  }

  /** Removes a peer. It must be the same object that was added. */
  delete(endpoint: Peer): void {
    if (!this.#clusterSetOf(endpoint).delete(endpoint)) return;
    if (this.#byId.get(endpoint.id) === endpoint) this.#byId.delete(endpoint.id);
    for (const label of LabelIndex.of(endpoint.labels).texts()) {
      const present = this.#byLabel.get(label);
      if (present?.delete(endpoint) === true && present.size === 0) this.#byLabel.delete(label);
    }
  }

  /** Returns the endpoints that match a selector. An endpoint may occur twice. */
  matching(selector: Selector): Peer[] {
    // Each list of `neededLabels` alone finds all matches, so the one with the fewest endpoints is searched.
    let candidates: ReadonlySet<Peer>[] = [this.#all, selector.reachesMesh ? this.#ofMesh : NONE];
    let fewest = candidates.reduce((sum, { size }) => sum + size, 0);
    for (const labels of selector.neededLabels) {
      const sets = labels.map((label) => this.#byLabel.get(label) ?? NONE);
      const count = sets.reduce((sum, { size }) => sum + size, 0);
      if (count < fewest) [candidates, fewest] = [sets, count];
    }
    return candidates.flatMap((set) => [...set].filter((peer) => selector.matches(peer)));
  }
}
