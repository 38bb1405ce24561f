/** Declares a feature of the agent and its subsystems: what each needs, and how it is opened. */
import type { api, Checks, Drift, Listener, Log, Routes, Subsystem, Supervisor } from '../core/index.ts';
import type { HostConfig } from './settings.ts';

export interface Environment<Config = HostConfig> {
  config: Config;
  log: Log;
  supervisor: Supervisor;
  /** Stops all subsystems, and starts them again. */
  restart?: () => void;
}

/** What every subsystem gets, whatever it needs. */
export interface CommonInputs extends Environment {
  /** The value of each setting at the start, and its source. */
  settings: api.Setting[];
  /** What all subsystems have returned. It is complete when they are restored. */
  all: {
    checks: Checks;
    routes: Routes;
    sharedRoutes: Routes;
    metrics: NonNullable<Subsystem['metrics']>[];
  };
  /** Runs the comparisons of all subsystems. */
  drift: Drift;
}

/** `Provided` is what the subsystem gives to those that need it. */
export interface SubsystemDefinition<Provided = unknown> {
  name: string;
  needs: readonly SubsystemDefinition[];
  precedes?: readonly SubsystemDefinition[];
  open: (inputs: never) => (Subsystem & Provided) | Promise<Subsystem & Provided>;
}

/** The common inputs, and what the subsystems of a list provide. */
export type InputsOf<Needs> = Needs extends readonly [SubsystemDefinition<infer Provided>, ...infer Others]
  ? Provided & InputsOf<Others>
  : CommonInputs;

type ConfigOf<Needs> = InputsOf<Needs> extends { config: infer Config } ? Config : never;

/**
 * `open` gets what the `needs` provide, but not what their needs do; only `config` has the settings of all of them. It
 * returns its steps, and provides all other properties of its result. The needs are opened, restored and served before
 * this subsystem, and closed after it. `precedes` names subsystems of lower parts that have to follow this one in that way.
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
  return {
    serve: async () => {
      listener = await listen();
    },
    close: () => listener?.close(),
  };
}

/** A folder's part of the agent. agent/features.ts lists them. */
export interface Feature<Config = HostConfig> {
  /** The agent runs these, and all that they need. */
  subsystems: readonly SubsystemDefinition[];
  /** For `weir cleanup`: removes what it has left on the host. Idempotent. Has a line for each change. */
  cleanUp?: (config: Config) => Promise<string[] | void> | AsyncIterable<string>;
  /** What `weir cleanup` then removes from the run folder. A `*` at the end stands for any text. */
  runFiles?: readonly string[];
  /** The same for the state folder. */
  stateFiles?: readonly string[];
}
