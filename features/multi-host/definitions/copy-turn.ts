/**
 * Keeps the agent from creating its copy of a cluster-wide network while a client of Docker creates that network too, as
 * when `docker compose up` runs on all hosts at once. Docker 20.10 would accept both, and then call the name ambiguous.
 * And if the copy appears between Compose's lookup and its creation, any Docker refuses the creation.
 *
 * Docker does not tell a driver the name of a new network. So the copy yields to every client, which never fails for it:
 * - It does not begin while a client creates a network, nor while Compose may be about to create this one.
 * - If a client begins before Docker has passed the copy to the driver, the driver refuses the copy.
 * - If a client begins later, the driver holds the client until the copy is removed again.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { type Clock, UserError } from '../../../base/core/index.ts';
import type { SubnetClaims } from '../../../cluster/index.ts';
import type { Network, Networks, NetworkSettings, NetworkSpecs } from '../../../network/endpoint/index.ts';
import { isComposeStarting } from './compose-runs.ts';
import { COPY_LABEL, isMesh, isRequestFor, type SharedNetwork } from './network-record.ts';

/** The longest time for which a copy waits for Compose. The refusal of returning-networks.ts must outlast it. */
const COMPOSE_WAIT_MS = 8_000;
/** The age up to which a network without a name is expected to get one. */
const NAMELESS_MS = 15_000;
/** The longest time for which a client is held. Docker waits 30 seconds for a driver. */
const HOLD_MS = 20_000;

export interface CopyTurnOptions {
  networks: Networks;
  docker: NetworkSpecs;
  /** Shows whether a client of Docker is creating networks. */
  creations: Pick<SubnetClaims, 'isCreating' | 'requests'>;
  clock: Clock;
}

/** A copy that Docker is creating. */
interface Copy {
  spec: SharedNetwork;
  /** The number of clients' requests at its start. */
  requests: number;
  /** Whether the driver has accepted it, and whether it has seen a client's network since its start. */
  isAccepted?: true;
  isOvertaken?: true;
}

export class CopyTurn {
  readonly #options: CopyTurnOptions;
  /** The time since which each network has waited for Compose. */
  readonly #waiting = new WeakMap<SharedNetwork, number>();
  /** The IDs of the copies, whose names may not have reached `networks` yet. */
  readonly #made = new Set<string>();
  #copy: Copy | undefined;
  #ended: Promise<unknown> | undefined;

  constructor(options: CopyTurnOptions) {
    this.#options = options;
  }

  /** Creates the copy of a network, and resolves to its ID, or to undefined if it has to yield. Calls must not overlap. */
  async create(shared: SharedNetwork): Promise<string | undefined> {
    if (this.#isClientCreating() || this.#awaitsCompose(shared)) return undefined;
    this.#copy = { spec: shared, requests: this.#options.creations.requests };
    const created = this.#create(this.#copy).finally(() => (this.#copy = undefined));
    this.#ended = created.catch(() => {});
    return created;
  }

  /** Call it when Docker passes a cluster-wide network to the driver. Rejects with UserError for a copy that yields. */
  async admit(request: NetworkSettings): Promise<void> {
    const copy = this.#copy;
    if (copy === undefined) return;
    if (isRequestFor(request, copy.spec)) {
      if (this.#isOvertaken(copy))
        throw new UserError('NETWORK_EXISTS', `a client may be creating network ${copy.spec.Name} too`);
      copy.isAccepted = true;
      return;
    }
    copy.isOvertaken = true;
    // A client must not wait for a copy that is not accepted yet: since Docker 25, that may be waiting for the client.
    if (copy.isAccepted) await Promise.race([this.#ended, sleep(HOLD_MS, undefined, { ref: false })]);
  }

  async #create(copy: Copy): Promise<string | undefined> {
    const { docker } = this.#options;
    const { origin: _, further: _further, isFixed: _isFixed, ...spec } = copy.spec;
    const id = await docker
      .create({ ...spec, Labels: { ...spec.Labels, [COPY_LABEL]: 'true' } })
      .catch((error: unknown) => {
        if (!this.#isOvertaken(copy)) throw error;
      });
    if (id === undefined) return undefined;
    this.#made.add(id);
    if (!this.#isOvertaken(copy)) return id;
    // The removal fails if a container has joined the copy already.
    return docker.remove(id).then(
      () => undefined,
      () => id,
    );
  }

  #isOvertaken({ requests, isOvertaken }: Copy): boolean {
    return isOvertaken === true || this.#options.creations.requests !== requests;
  }

  /** Whether a client is creating a network whose name is not known yet. */
  #isClientCreating(): boolean {
    const { networks, creations } = this.#options;
    for (const id of this.#made) if (networks.find(id) === undefined) this.#made.delete(id);
    const isNew = ({ id, name, isSpanned }: Network): boolean =>
      isSpanned === true && name === undefined && networks.ageMs(id) < NAMELESS_MS && !this.#made.has(id);
    return creations.isCreating || networks.list().some(isNew);
  }

  #awaitsCompose(spec: SharedNetwork): boolean {
    // A mesh network of Compose could not adopt the cluster's subnet, so Compose is better off with the copy.
    if (isMesh(spec) || !isComposeStarting(spec)) {
      this.#waiting.delete(spec);
      return false;
    }
    const now = this.#options.clock.now();
    if (!this.#waiting.has(spec)) this.#waiting.set(spec, now);
    return now - this.#waiting.get(spec)! < COMPOSE_WAIT_MS;
  }
}
