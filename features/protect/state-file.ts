/** A small JSON file with what the agent has observed. It has no decisions, so a missing or damaged one counts as empty. */
import { DurableJsonFile } from '../../base/kvstore/index.ts';

export interface StateFile<State> {
  /** Resolves to undefined unless the file has a state that `isIntact` accepts. That function may throw. */
  load(isIntact: (state: State) => boolean): Promise<State | undefined>;
  /** Rejects if the file cannot be written. Calls must not overlap. */
  save(state: State): Promise<void>;
}

export function stateFile<State>(path: string): StateFile<State> {
  const file = new DurableJsonFile<State>(path);
  return {
    load: (isIntact) =>
      file
        .read()
        .then((state) => (state !== null && isIntact(state) ? state : undefined))
        .catch(() => undefined),
    save: (state) => file.write(state),
  };
}
