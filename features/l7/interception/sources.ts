/**
 * What the agent needs, besides the policy, to intercept (decrypt) containers' TLS in its proxy: the DNS names that
 * containers have resolved, the stored secrets, and weir's CA, which signs a certificate for each intercepted name.
 * slot-completer.ts combines these with the rules.
 */
import type { Listeners } from '../../../base/core/index.ts';
import type { Authority, Secrets } from '../../secrets/index.ts';

export interface ResolvedNames {
  /**
   * Called before a container gets a DNS answer for a name. If a listener returns a promise, the answer is held until
   * it resolves, so that the proxy can learn the name first. The promise must not reject.
   */
  readonly onAnswer: Listeners<[name: string], Promise<void> | undefined>;
  /** Returns the addresses to which a name has resolved, sorted. */
  addressesOf(name: string): string[];
  /** Returns all resolved names, each with the time at which it expires. */
  list(): { name: string; expires: number }[];
}

export interface InterceptionSources {
  /** The path of the file with which containers trust weir's CA. It is only used in the hint for a rejected certificate. */
  bundle: string;
  names: ResolvedNames;
  secrets: Pick<Secrets, 'get' | 'list' | 'onChanged'>;
  authority: Pick<Authority, 'certificateFor' | 'roots' | 'onChanged'>;
}
