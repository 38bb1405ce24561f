/**
 * The types with which the agent is put together. A subsystem names the subsystems that it needs, and is opened after
 * them with what they provide. A feature lists the subsystems of one source folder, and what `weir cleanup` removes for
 * them.
 */
import type {
  api,
  Checks,
  Comparison,
  Drift,
  Listener,
  Log,
  Routes,
  Subsystem,
  Supervisor,
} from '../core/index.ts';
import type { HostConfig } from './settings.ts';
import type { SubsystemDefinition } from './subsystem-definition.ts';

export interface Environment<Config = HostConfig> {
  config: Config;
  log: Log;
  supervisor: Supervisor;
  /** Stops all subsystems, and starts them again in the same process. */
  restart?: () => void;
}

/** What every subsystem gets, whatever it needs. */
export interface CommonInputs extends Environment {
  /** The value of each setting at the start, and its source. */
  settings: api.Setting[];
  /** The checks, routes and metrics of all subsystems. They are complete by the `restore` step. */
  all: {
    checks: Checks;
    routes: Routes;
    sharedRoutes: Routes;
    metrics: NonNullable<Subsystem['metrics']>[];
  };
  /** Runs the `comparisons` of all subsystems: their checks that the host's real state is still the intended one. */
  drift: Drift;
}

/** The common inputs, and what the subsystems of a list provide. */
export type InputsOf<Needs> = Needs extends readonly [SubsystemDefinition<infer Provided>, ...infer Others]
  ? Provided & InputsOf<Others>
  : CommonInputs;

type ConfigOf<Needs> = InputsOf<Needs> extends { config: infer Config } ? Config : never;

/**
 * Declares a subsystem. Its `open` gets what its direct `needs` provide; only `config` also has the settings of
 * indirect ones. `open` returns the subsystem's steps, and provides all other properties of its result to the
 * subsystems that need it. The needs are opened, restored and served before this subsystem, and closed after it.
 * `precedes` names subsystems that must be ordered as if they needed this one. It is for those in lower parts of the
 * source (ARCHITECTURE.md), which cannot import this one to list it in their `needs`.
 */
export function defineSubsystem<
  const Needs extends readonly SubsystemDefinition[],
  Opened extends Subsystem & object,
>(definition: {
  name: string;
  needs: Needs;
  precedes?: readonly SubsystemDefinition[];
  open: (inputs: InputsOf<Needs>) => Opened | Promise<Opened>;
}): SubsystemDefinition<Omit<Opened, keyof Subsystem> & { config: ConfigOf<Needs> }> {
  return definition as never;
}

/** Returns the steps of a subsystem that listens on a socket. */
export function listening(listen: () => Promise<Listener>): Subsystem {
  let listener: Listener | undefined;
  const comparisons: Comparison[] = [];
  return {
    comparisons,
    serve: async () => {
      listener = await listen();
      if (listener.comparison !== undefined) comparisons.push(listener.comparison);
    },
    close: () => listener?.close(),
  };
}

/** A folder's part of the agent. agent/features.ts lists them. */
export interface Feature<Config = HostConfig> {
  /** The agent runs these, and all that they need. */
  subsystems: readonly SubsystemDefinition[];
  /** Removes what the feature has left on the host, for `weir cleanup`. Idempotent. Returns a line for each change. */
  cleanUp?: (config: Config) => Promise<string[] | void> | AsyncIterable<string>;
  /** The files that `weir cleanup` then removes from the run folder. A `*` at the end matches any text. */
  runFiles?: readonly string[];
  /** The files that `weir cleanup` removes from the state folder, in the same form. */
  stateFiles?: readonly string[];
}
