/**
 * Users configure weir with Docker labels on containers. Docker merges an image's labels into those of its containers,
 * but an image must not be able to grant itself access that way. So `OwnLabels` (../labels/own-labels.ts) stores which
 * labels are a container's "own", and not its image's.
 *
 * This file triggers that as soon as a container is created, because the image may be gone when the container starts or
 * joins a weir network. It also deletes the result when the container is removed, and checks all containers every
 * minute.
 */
import { describeError, type Log, type Supervisor, type Task } from '../../base/core/index.ts';
import type { DockerClient, DockerEvent } from './docker-client.ts';
import { withinMs } from './time-limit.ts';
import type { OwnLabels } from '../labels/own-labels.ts';

const REQUEST_MS = 10_000;
const PERIOD_MS = 60_000;

export interface LabelSyncOptions {
  docker: Pick<DockerClient, 'containers' | 'imageLabels' | 'isWatching'>;
  labels: OwnLabels;
  supervisor: Supervisor;
  log: Log;
}

export class LabelSync {
  readonly #options: LabelSyncOptions;
  #task: Task | undefined;

  constructor(options: LabelSyncOptions) {
    this.#options = options;
  }

  /** Starts a sync. Call it when the event stream connects, because earlier events may have been missed. */
  handleConnect(): void {
    const name = 'separate the labels of containers and images';
    const run = (signal: AbortSignal): Promise<void> => this.#syncAll(signal);
    if (this.#task === undefined)
      this.#task = this.#options.supervisor.start({ name, everyMs: PERIOD_MS, run });
    else this.#task.wake();
  }

  async stop(): Promise<void> {
    await this.#task?.stop();
  }

  /** Never rejects: the task repeats what fails. */
  async handleEvent({ action, id }: Pick<DockerEvent, 'action' | 'id'>): Promise<void> {
    const { labels, log } = this.#options;
    try {
      if (action === 'create') await this.#recordOwnLabels(id);
      else if (action === 'destroy') await labels.forget(id);
    } catch (error) {
      log.debug('cannot update the labels of a container', { container: id, reason: describeError(error) });
    }
  }

  /** Records the labels of all containers, and deletes the records of containers that Docker no longer has. */
  async #syncAll(signal: AbortSignal): Promise<void> {
    const { docker, labels } = this.#options;
    if (!docker.isWatching) return;
    const known = labels.ids(); // before Docker's list, so that a container that is created meanwhile stays
    const present = await this.#recordOwnLabels(undefined, signal);
    for (const id of known) if (!present.has(id)) await labels.forget(id);
  }

  /** Records the own labels of one container, or of all if `id` is undefined. Resolves to their IDs. */
  async #recordOwnLabels(id: string | undefined, stop?: AbortSignal): Promise<Set<string>> {
    const { docker, labels, log } = this.#options;
    const containers = await withinMs(REQUEST_MS, (signal) => docker.containers(id, signal), stop);
    const request = (image: string) =>
      withinMs(REQUEST_MS, (signal) => docker.imageLabels(image, signal), stop);
    for (const container of containers.filter((each) => Object.keys(each.labels).length > 0))
      await labels.decide(container, request).catch((error: unknown) => {
        log.debug('cannot read the image of a container', {
          container: container.name,
          reason: describeError(error),
        });
      });
    return new Set(containers.map((container) => container.id));
  }
}
