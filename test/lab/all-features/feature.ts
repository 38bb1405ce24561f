/** What a feature contributes to the test of all features. */
import type { LabHost } from '../host.ts';
import type { Site } from './site.ts';

export interface Container {
  /** Index of its host. */
  host: 0 | 1;
  /** Besides `app=NAME`. */
  labels?: string[];
  /** Further flags of `docker run`. */
  flags?: string[];
  /** Default: it sleeps, and the test serves HTTP on its ports 80 and 81. */
  command?: string[];
  /** For a container with a command: the TCP port on which it listens when it is ready. */
  port?: number;
}

/** Rejects if weir does not keep a promise. `mark` is a word that no other attempt has. */
export type Attempt = (site: Site, mark: string) => Promise<void>;

export interface Feature {
  name: string;
  /** Runs on each host at each boot, before the agent starts. */
  onBoot?: (host: LabHost) => Promise<unknown>;
  /** Runs once, before the containers start. */
  prepare?: (site: Site) => Promise<unknown>;
  /** By name. All are on one network, and restart with dockerd. */
  containers?: Record<string, Container>;
  /** The rules of all features are imported as one file. */
  rules?: object[];
  /** Each is tried once when the status is Ok, and has to work. */
  allows: Record<string, Attempt>;
  /** These are also tried while the hosts recover. No server may see their `mark`. */
  denies?: Record<string, Attempt>;
}
