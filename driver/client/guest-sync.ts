/**
 * A container with `--network container:NAME` shares the network namespace of NAME, its owner. Docker does not call the
 * network driver for a guest, so weir would never see the policy rules in its Docker labels. This file therefore lists
 * the guests with Docker's API, after relevant events and every minute. It passes them to network/endpoint/guests.ts,
 * which applies their rules in the owner's namespace.
 */
import { findOwner, KeyedLock, ownerReference, type Supervisor, type Task } from '../../base/core/index.ts';
import type { Guests, ListedGuest } from '../../network/endpoint/index.ts';
import { isPolicyKey } from '../../policy/index.ts';
import type { LabelledContainer } from '../labels/own-labels.ts';
import type { DockerClient, DockerEvent } from './docker-client.ts';
import { withinMs } from './time-limit.ts';

const REQUEST_MS = 10_000;
const PERIOD_MS = 60_000;

export interface GuestSyncOptions {
  docker: Pick<DockerClient, 'containers' | 'isWatching'>;
  guests: Pick<Guests, 'all' | 'replace'>;
  supervisor: Supervisor;
}

export class GuestSync {
  readonly #options: GuestSyncOptions;
  readonly #runs = new KeyedLock();
  #task: Task | undefined;

  constructor(options: GuestSyncOptions) {
    this.#options = options;
  }

  /** Starts a sync. Call it when the event stream connects, because earlier events may have been missed. */
  handleConnect(): void {
    if (this.#task !== undefined) return this.#task.wake();
    this.#task = this.#options.supervisor.start({
      name: "apply the rules of Docker's containers that use the network of another one",
      everyMs: PERIOD_MS,
      maxRetryMs: 1_000,
      // rules depend on this task, so `weir status` reports a lasting error as a failure
      isVital: true,
      run: (signal) => this.sync(signal),
    });
  }

  /**
   * Starts a sync if the event may concern a guest with rules in its labels. An event's attributes include the
   * container's labels. Never rejects.
   */
  async handleEvent({ action, id, attributes }: DockerEvent): Promise<void> {
    if (!Object.keys(attributes).some(isPolicyKey)) return;
    const isKnown = this.#options.guests.all().some(({ guest }) => guest.id === id);
    if (['destroy', 'rename'].includes(action) && isKnown) this.#task?.wake();
    // check this container first: listing all containers is too slow for each `docker run`
    else if (['create', 'start'].includes(action) && (await this.#mayBeGuest(id))) this.#task?.wake();
  }

  /** Resolves when the rules of all guests are in force. */
  sync(stop?: AbortSignal): Promise<void> {
    return this.#runs.run('', () => this.#compare(stop));
  }

  async stop(): Promise<void> {
    await this.#task?.stop();
  }

  /** Resolves to true also if Docker does not answer, so that no guest is missed. */
  #mayBeGuest(id: string): Promise<boolean> {
    return withinMs(REQUEST_MS, (signal) => this.#options.docker.containers(id, signal)).then(
      (found) => guestsAmong(found).length > 0,
      () => true,
    );
  }

  async #compare(stop?: AbortSignal): Promise<void> {
    const { docker, guests } = this.#options;
    if (!docker.isWatching) return;
    const all = await withinMs(REQUEST_MS, (signal) => docker.containers(undefined, signal), stop);
    await guests.replace('docker', guestsAmong(all));
  }
}

/** Returns the guests with their owners. Docker stores the owner's ID, or the user's text if the owner did not exist yet. */
function guestsAmong(containers: readonly LabelledContainer[]): ListedGuest[] {
  return containers.flatMap(({ id, name, labels, networkMode = '' }) => {
    const reference = ownerReference(networkMode);
    if (reference === undefined) return [];
    return { id, name, labels, owner: findOwner(containers, reference)?.id ?? reference };
  });
}
