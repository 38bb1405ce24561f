/**
 * The types of learned-names.ts. A rule such as `weir.egress=example.com` has a name, but packets have only addresses.
 * So weir "learns" the addresses from the DNS answers that containers get, and the rule then allows these.
 */
import type { Log } from '../../../base/core/index.ts';
import type { Datapath } from '../../../network/datapath/index.ts';

/** An entry: one address to which one container has resolved a name. */
export interface LearnedName {
  name: string;
  address: string;
  /** The time at which the entry expires, in milliseconds of wall time. */
  expires: number;
  /** ID of the container. */
  container: string;
}

export interface LearnedNamesOptions {
  /** The file with the entries. A reboot may delete it, because containers then start and resolve names again. */
  path: string;
  named: Pick<Datapath['enforcement']['named'], 'add' | 'remove'>;
  /** Returns the external addresses to which containers have connections. */
  connected: () => Promise<ReadonlySet<string>>;
  /** Returns the IDs of the running containers. */
  running: () => ReadonlySet<string>;
  /**
   * Whether a rule allows the addresses of a name. The addresses of other names are kept only to show the name in
   * events and in suggested rules.
   */
  isInRules: (name: string) => boolean;
  now: () => number;
  log: Log;
}
