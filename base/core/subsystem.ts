/**
 * The agent consists of subsystems such as the store and the audit log. This is the interface through which it starts
 * and stops them, and collects their status, API routes and metrics. The steps of the life cycle are `restore`, `serve`
 * and `close`. Each step runs for all subsystems before the next one begins.
 */
import type { Component } from './api.gen.ts';
import type { Comparison } from './drift.ts';
import type { Metric } from './metric.ts';
import type { Routes } from './routes.ts';
import type { Supervisor, Task, TaskOptions } from './supervisor.ts';

/** Functions that return the health of components, by the name of their line in `weir status`; undefined for no line. */
export type Checks = Record<string, () => Component | undefined | Promise<Component>>;

export interface Subsystem {
  status?: Checks;
  /**
   * Checks that find and repair what other programs have changed on the host (drift.ts). They run every 30 s and for
   * each `weir status`, starting after `serve`, which may add to the list.
   */
  comparisons?: readonly Comparison[];
  routes?: Routes;
  /** Routes that are open to every user who can open Docker's socket. */
  sharedRoutes?: Routes;
  /** Returns the current values of the subsystem's metrics. */
  metrics?: () => Metric[] | Promise<Metric[]>;
  /** Restores the state from before a restart. Docker and users cannot connect yet. */
  restore?: () => void | Promise<void>;
  /** Starts to serve requests and to watch for changes. */
  serve?: () => void | Promise<void>;
  /** Stops everything that the other steps started. Subsystems are closed in reverse order. */
  close?: () => void | Promise<void>;
}

/** Returns `serve` and `close` for a subsystem that runs these background tasks. */
export function backgroundTasks(
  supervisor: Supervisor,
  tasks: readonly TaskOptions[],
): Required<Pick<Subsystem, 'serve' | 'close'>> {
  let running: Task[] = [];
  return {
    serve: () => {
      running = tasks.map((task) => supervisor.start(task));
    },
    close: async () => {
      await Promise.all(running.map((task) => task.stop()));
    },
  };
}
