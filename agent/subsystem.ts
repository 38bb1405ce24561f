/** Declares a subsystem of the agent: what it needs, and how it is opened. */
import type { api, Checks, Drift, Log, Subsystem, Supervisor } from '../base/core/index.ts';
import type { EarlyLoad, SizableMap } from '../bpf/index.ts';
import type { AgentConfig } from './config/config.ts';

export interface Environment {
  config: AgentConfig;
  log: Log;
  supervisor: Supervisor;
  /** Maps that are larger than configured, because the stored state needs more space. Default: none. */
  enlargedMaps?: readonly SizableMap[];
  /** Stops all subsystems, and starts them again. */
  restart?: () => void;
}

/** What every subsystem gets, whatever it needs. */
export interface CommonInputs extends Environment {
  settings: api.Setting[];
  /** The lines of `weir status` of all subsystems. */
  checks: Checks;
  /** Runs the comparisons of all subsystems. */
  drift: Drift;
  /** The datapath's programs, if the process loads them already. */
  loading?: Promise<EarlyLoad | undefined> | undefined;
}

/** `Provided` is what the subsystem gives to those that need it. */
export interface SubsystemDefinition<Provided = unknown> {
  name: string;
  needs: readonly SubsystemDefinition[];
  open: (inputs: never) => (Subsystem & Provided) | Promise<Subsystem & Provided>;
}

/** The common inputs, and what the subsystems of a list provide. */
export type InputsOf<Needs> = Needs extends readonly [SubsystemDefinition<infer Provided>, ...infer Others]
  ? Provided & InputsOf<Others>
  : CommonInputs;

/**
 * `open` gets what the `needs` provide, but not what their needs do. It returns its steps, and provides all other
 * properties of its result. The needs are opened, restored and served before this subsystem, and closed after it.
 */
export function defineSubsystem<
  const Needs extends readonly SubsystemDefinition[],
  Opened extends Subsystem & object,
>(definition: {
  name: string;
  needs: Needs;
  open: (inputs: InputsOf<Needs>) => Opened | Promise<Opened>;
}): SubsystemDefinition<Omit<Opened, keyof Subsystem>> {
  return definition;
}
