import type { Log } from '../../../base/core/index.ts';
import type { Datapath } from '../../../network/datapath/index.ts';

/** An address that a container has resolved. */
export interface LearnedName {
  name: string;
  address: string;
  /** Wall time in milliseconds. */
  expires: number;
  /** ID of the container. */
  container: string;
}

export interface LearnedNamesOptions {
  /** A file that a reboot may delete: containers start again then. */
  path: string;
  enforcement: Pick<Datapath['enforcement'], 'addNames' | 'removeNames'>;
  /** Returns the external addresses to which containers have connections. */
  connected: () => Promise<ReadonlySet<string>>;
  /** Returns the IDs of the running containers. */
  running: () => ReadonlySet<string>;
  /** Whether a rule allows the addresses of a name. Those of other names are known only for suggestions and events. */
  isInRules: (name: string) => boolean;
  now: () => number;
  log: Log;
}
