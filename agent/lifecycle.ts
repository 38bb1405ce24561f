/**
 * Runs the agent's subsystems, such as the store or the datapath, through their life. Each subsystem names the others
 * that it needs, and is opened after them. When all are open, each restores its stored state (`restore`), and then each
 * starts to answer requests or run tasks (`serve`), in the same order. They are closed in reverse order.
 */
import { Drift, type Log, type Subsystem } from '../base/core/index.ts';
import type { CommonInputs, SubsystemDefinition } from '../base/feature/index.ts';
import { ShutdownHooks } from './shutdown-hooks.ts';

/**
 * The properties of an opened subsystem that the lifecycle itself uses. All other properties are what the subsystem
 * provides: they become inputs of the subsystems that need it.
 */
const STEPS: Record<keyof Subsystem, true> = {
  status: true,
  comparisons: true,
  routes: true,
  sharedRoutes: true,
  metrics: true,
  restore: true,
  serve: true,
  close: true,
};

/** Returns the subsystems with all their needs, direct or not. */
export function withNeeds(subsystems: readonly SubsystemDefinition[]): Set<SubsystemDefinition> {
  const all = new Set(subsystems);
  // iterating over a Set also visits the elements that are added meanwhile
  for (const { needs } of all) for (const need of needs) all.add(need);
  return all;
}

export class Lifecycle {
  readonly #provided = new Map<SubsystemDefinition, unknown>();
  readonly #opened: Subsystem[] = [];
  /** What all opened subsystems have contributed so far. Each one gets this object as its input `all`. */
  readonly #all: CommonInputs['all'] = { checks: {}, routes: {}, sharedRoutes: {}, metrics: [] };
  readonly #subsystems: ReadonlySet<SubsystemDefinition>;
  readonly #drift: Drift;
  readonly #hooks: ShutdownHooks;

  /**
   * Opens nothing yet. A subsystem can name others in `precedes`, to be opened before them although they do not need
   * it. `open` looks for such subsystems in `subsystems`.
   */
  constructor(log: Log, subsystems: readonly SubsystemDefinition[] = []) {
    this.#subsystems = withNeeds(subsystems);
    this.#drift = new Drift(log.child('drift'));
    this.#hooks = new ShutdownHooks(log);
  }

  /** Opens a subsystem and its needs, each at most once, and returns what it provides. Calls must not overlap. */
  async open<Provided>(
    definition: SubsystemDefinition<Provided>,
    common: Omit<CommonInputs, 'all' | 'drift'>,
  ): Promise<Provided> {
    if (this.#provided.has(definition)) return this.#provided.get(definition) as Provided;
    const inputs = { ...common, all: this.#all, drift: this.#drift };
    for (const need of definition.needs) Object.assign(inputs, await this.open(need, common));
    for (const other of this.#subsystems)
      if (other.precedes?.includes(definition)) await this.open(other, common);
    const subsystem = await definition.open(inputs as never);
    const provided = Object.fromEntries(
      Object.entries(subsystem).filter(([key]) => !Object.hasOwn(STEPS, key)),
    );
    this.#provided.set(definition, provided);
    this.#opened.push(subsystem);
    Object.assign(this.#all.checks, subsystem.status);
    Object.assign(this.#all.routes, subsystem.routes);
    Object.assign(this.#all.sharedRoutes, subsystem.sharedRoutes);
    if (subsystem.metrics !== undefined) this.#all.metrics.push(subsystem.metrics);
    this.#hooks.add(definition.name, () => subsystem.close?.());
    return provided as Provided;
  }

  /**
   * Makes `provided` the result of a subsystem, which is then never opened. Its needs are opened only if others need them.
   */
  replace<Provided>(
    definition: SubsystemDefinition<Provided>,
    provided: NoInfer<Omit<Provided, 'config'>>,
  ): void {
    this.#provided.set(definition, provided);
  }

  async restore(): Promise<void> {
    for (const subsystem of this.#opened) await subsystem.restore?.();
  }

  async serve(): Promise<void> {
    for (const subsystem of this.#opened) {
      await subsystem.serve?.();
      this.#drift.add(subsystem.comparisons ?? []);
    }
  }

  /** Closes what is open. Resolves after `ms` at the latest, even if a subsystem hangs. Idempotent. */
  close(ms: number): Promise<void> {
    return this.#hooks.run(ms);
  }
}
