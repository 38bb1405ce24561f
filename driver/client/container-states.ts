/**
 * Tracks which containers can accept connections, from Docker's events, so that weir's services (load balancers) use
 * only those as backends. A container counts as stopping from Docker's `kill` event on, which comes before the signal
 * that ends its process.
 */
import { constants } from 'node:os';
import type { TaskOptions } from '../../base/core/index.ts';
import { type Clock, monotonicClock } from '../../base/core/index.ts';
import type { ContainerDetails, DockerClient, DockerEvent } from './docker-client.ts';
import { withinMs } from './time-limit.ts';

export type ContainerState = 'healthy' | 'starting' | 'unhealthy' | 'paused' | 'stopping';

export interface ContainerStatesOptions {
  docker: Pick<DockerClient, 'details'>;
  /**
   * Returns whether a container runs and has no health check. Avoids Docker's API, which does not answer while Docker
   * boots.
   */
  runsWithoutHealthCheck: (id: string) => boolean;
  /** Returns whether the process of a container has ended, without Docker's API. */
  hasEnded: (id: string) => boolean;
  /** Returns the IDs of the containers to track. */
  containers: () => string[];
  /**
   * Returns whether any tracked container may be starting or stopping. If not, the periodic task has nothing to check.
   */
  isChanging: () => boolean;
  /** Returns the last known state of a tracked container; undefined for others. */
  stateOf: (id: string) => ContainerState | undefined;
  onState: (id: string, state: ContainerState) => void;
  clock?: Clock;
}

/** The timeout for a container's details. dockerd does not answer that request while it starts the container. */
const REQUEST_MS = 1_000;
const INTERVAL_MS = 1_000;
/** A container that still runs this long after its stop timeout has survived the signal, as after `docker kill -s TERM`. */
const SURVIVED_MS = 30_000;
/** Number of the first real-time signal, as Docker counts them. */
const REAL_TIME = 34;

/** Reports each change through `onState`. A running container without a health check counts as `healthy`. */
export class ContainerStates {
  readonly #options: ContainerStatesOptions;
  readonly #clock: Clock;
  /** The time of the last stop signal or exit, by container ID. A container that has ignored the signal still runs. */
  readonly #stopBeganAt = new Map<string, number>();
  /** The number of each container's stop signal, by container ID. The default is SIGTERM. */
  readonly #stopSignals = new Map<string, number>();
  /** Containers whose events may have been missed. */
  readonly #stale = new Set<string>();

  constructor(options: ContainerStatesOptions) {
    this.#options = options;
    this.#clock = options.clock ?? monotonicClock;
  }

  /**
   * Returns a task that asks Docker for the states that no event reports. That concerns containers that were connected
   * to a network while they ran, those that have survived a stop signal, and those for which an earlier request failed.
   */
  task(): TaskOptions {
    const { containers, isChanging, stateOf, runsWithoutHealthCheck } = this.#options;
    const run = async (): Promise<void> => {
      if (this.#stale.size === 0 && !isChanging()) return;
      // The stop timeout is only in the details, so 0 stands in for it. `#refreshState` checks with the real one.
      const unresolved = containers().filter(
        (id) => stateOf(id) === 'starting' || this.#stale.has(id) || this.#isPastStopTimeout(id, 0),
      );
      for (const id of unresolved)
        if (stateOf(id) === 'starting' && runsWithoutHealthCheck(id)) this.#options.onState(id, 'healthy');
      await Promise.all(unresolved.map((id) => this.#refreshState(id)));
    };
    return { name: 'read the states of containers', everyMs: INTERVAL_MS, run };
  }

  /** Requests the states of newly tracked containers. Resolves when they are known, or after a second. */
  async refresh(ids: readonly string[]): Promise<void> {
    for (const id of ids) this.#stale.add(id);
    await Promise.all(ids.map((id) => this.#refreshState(id)));
  }

  /**
   * Marks containers as stopping if their process has ended without an event. When a container ends, dockerd tells the
   * network driver with the call Leave. If the agent was down at that moment, dockerd keeps retrying the call. Until it
   * is done, it sends no event and answers no request about the container.
   */
  excludeEnded(): void {
    const { containers, stateOf, hasEnded, onState } = this.#options;
    for (const id of containers()) if (stateOf(id) === 'healthy' && hasEnded(id)) onState(id, 'stopping');
  }

  /** Requests all states again. Call it when the event stream connects, because earlier events may have been missed. */
  handleConnect(): void {
    this.excludeEnded();
    this.#stale.clear();
    for (const id of this.#options.containers()) {
      this.#stale.add(id);
      void this.#refreshState(id);
    }
  }

  handleEvent({ action, id, attributes }: Pick<DockerEvent, 'action' | 'id' | 'attributes'>): void {
    const { onState } = this.#options;
    if (action === 'destroy') {
      this.#stopSignals.delete(id);
      this.#stale.delete(id);
      this.#stopBeganAt.delete(id);
    }
    if (action === 'die' || (action === 'kill' && this.#isStop(id, attributes['signal']))) {
      this.#stopBeganAt.set(id, this.#clock.now());
      onState(id, 'stopping');
    } else if (action === 'start') this.#handleRunning(id);
    else this.#handleChange(id, action);
  }

  /**
   * Handles pause and health events. Docker also sends them for a stopping container, which keeps the state `stopping`.
   */
  #handleChange(id: string, action: string): void {
    const { onState, stateOf } = this.#options;
    const before = stateOf(id);
    if (before === 'stopping') return;
    if (action === 'pause') onState(id, 'paused');
    else if (action === 'unpause') this.#handleRunning(id);
    else if (before === 'paused') return;
    else if (action === 'health_status: healthy') onState(id, 'healthy');
    else if (action === 'health_status: unhealthy') onState(id, 'unhealthy');
  }

  /** Marks a container as `starting` until Docker's details show whether it has a health check to wait for. */
  #handleRunning(id: string): void {
    this.#options.onState(id, 'starting');
    if (this.#options.stateOf(id) !== undefined) void this.#refreshState(id);
  }

  /** Returns whether a signal stops the container. Others do not: SIGHUP, for example, often reloads its configuration. */
  #isStop(id: string, signal = ''): boolean {
    const { SIGKILL, SIGTERM } = constants.signals;
    return [SIGKILL, this.#stopSignals.get(id) ?? SIGTERM].includes(Number(signal));
  }

  /**
   * Returns whether a container has been `stopping` for its stop timeout plus `SURVIVED_MS`. It may then have survived
   * the signal, but only Docker knows whether it still runs.
   */
  #isPastStopTimeout(id: string, stopSeconds: number): boolean {
    if (this.#options.stateOf(id) !== 'stopping') return false;
    const since = this.#stopBeganAt.get(id);
    return since !== undefined && this.#clock.now() - since >= stopSeconds * 1_000 + SURVIVED_MS;
  }

  /** Requests the state of a container. Never rejects: the task repeats the request. */
  async #refreshState(id: string): Promise<void> {
    const { hasEnded, onState, stateOf } = this.#options;
    const before = stateOf(id);
    let details: ContainerDetails | undefined;
    try {
      details = await withinMs(REQUEST_MS, (signal) => this.#options.docker.details(id, signal));
    } catch {
      return;
    }
    // The request has succeeded, so the container is not stale any more. If it was, it may have been started again
    // without a known event, so Docker's answer overrides `stopping`.
    const wasStale = this.#stale.delete(id);
    if (details === undefined) return;
    this.#stopSignals.set(id, signalNumber(details.stopSignal));
    // Ignore the response if an event has changed the state meanwhile, or if the container has got its stop signal and
    // still has time to stop: Docker reports it as running then.
    const isWithinStop =
      before === 'stopping' && !wasStale && !this.#isPastStopTimeout(id, details.stopSeconds);
    const mayUpdate = stateOf(id) === before && !isWithinStop;
    const isRunning = details.isRunning && !hasEnded(id);
    if (isRunning && mayUpdate) onState(id, stateFromDetails(details));
    // The container's exit was missed. Docker reports that it has left its network only seconds later, when it retries
    // the driver call Leave.
    if (!isRunning && mayUpdate && before === 'healthy') onState(id, 'stopping');
  }
}

function stateFromDetails({ isPaused, health }: ContainerDetails): ContainerState {
  if (isPaused) return 'paused';
  return health === 'starting' || health === 'unhealthy' ? health : 'healthy';
}

/** Converts a stop signal such as "SIGQUIT", "quit" or "3" to its number. An empty or unknown one is SIGTERM. */
function signalNumber(text: string): number {
  const name = text.toUpperCase().replace(/^(?!SIG|\d)/, 'SIG');
  const realTime = /^SIGRTMIN(?:\+(\d+))?$/.exec(name);
  if (realTime !== null) return REAL_TIME + Number(realTime[1] ?? 0);
  return constants.signals[name as NodeJS.Signals] ?? (Number(text) || constants.signals.SIGTERM);
}
