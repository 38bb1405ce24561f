/** What sites are made of, besides the filters of slots. */
import type { Listeners } from '../../../base/core/index.ts';
import type { Authority, Secrets } from '../../secrets/index.ts';

export interface ResolvedNames {
  /** Called before a container gets an answer for a name. The answer waits for a promise, which must not reject. */
  readonly onAnswer: Listeners<[name: string], Promise<void> | undefined>;
  /** Returns the addresses to which a name has resolved, sorted. */
  addressesOf(name: string): string[];
  /** Returns the addresses of all names. */
  list(): { name: string; expires: number }[];
}

export interface SiteSources {
  /** Path of the file with which containers trust the authority. */
  bundle: string;
  names: ResolvedNames;
  secrets: Pick<Secrets, 'get' | 'list' | 'onChanged'>;
  authority: Pick<Authority, 'certificateFor' | 'roots' | 'onChanged'>;
}
