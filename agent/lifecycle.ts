/** Opens subsystems after those that they need. Restores and serves them in that order, and closes them in reverse. */
import { type Checks, Drift, type Log, type Subsystem } from '../base/core/index.ts';
import { ShutdownHooks } from './shutdown-hooks.ts';
import type { CommonInputs, SubsystemDefinition } from './subsystem.ts';

export class Lifecycle {
  readonly #provided = new Map<SubsystemDefinition, unknown>();
  readonly #opened: Subsystem[] = [];
  readonly #checks: Checks = {};
  readonly #drift: Drift;
  readonly #hooks: ShutdownHooks;

  constructor(log: Log) {
    this.#drift = new Drift(log.child('drift'));
    this.#hooks = new ShutdownHooks(log);
  }

  /** Opens a subsystem and its needs, each at most once, and returns what it provides. Calls must not overlap. */
  async open<Provided>(
    definition: SubsystemDefinition<Provided>,
    common: Omit<CommonInputs, 'checks' | 'drift'>,
  ): Promise<Provided> {
    if (this.#provided.has(definition)) return this.#provided.get(definition) as Provided;
    const inputs = { ...common, checks: this.#checks, drift: this.#drift };
    for (const need of definition.needs) Object.assign(inputs, await this.open(need, common));
    const subsystem = await definition.open(inputs as never);
    const {
      status,
      comparisons: _comparisons,
      restore: _restore,
      serve: _serve,
      close: _close,
      ...provided
    } = subsystem;
    this.#provided.set(definition, provided);
    this.#opened.push(subsystem);
    Object.assign(this.#checks, status);
    this.#hooks.add(definition.name, () => subsystem.close?.());
    return provided as Provided;
  }

  /** For simulations: gives `provided` to those that need a subsystem. Neither it nor its needs are opened for them. */
  replace<Provided>(definition: SubsystemDefinition<Provided>, provided: NoInfer<Provided>): void {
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
