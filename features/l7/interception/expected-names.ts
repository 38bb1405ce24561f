/**
 * Shortens a container's first DNS lookup of a name whose TLS weir's proxy intercepts (decrypts). The container gets
 * the DNS answer only when the proxy has a certificate for the name, and signing and loading one takes time.
 *
 * Most such names are written out in the container's rules, so they can be "expected". This file lists them and has
 * their certificates signed in advance: in the background, after the container has got its rules. The proxy then loads
 * `ExpectedNames.certificates`.
 */
import type { Datapath, Owner } from '../../../network/datapath/index.ts';
import { interceptedNames } from '../../../policy/index.ts';
import type { InterceptionSources } from './sources.ts';

/**
 * The limit of certificates loaded in advance. Each costs memory and start-up time in the proxy. Further names get
 * their certificate when they resolve.
 */
export const MAX_EXPECTED = 128;

/**
 * Returns a function that lists the names which the rules of this host's containers intercept, starting with the newest
 * container. An `Owner` is the container of a network endpoint.
 */
export function followListedNames({ enforcement, endpoints }: Datapath): () => string[] {
  // The names are cached for each container, until the policy changes.
  let known = new WeakMap<Owner, string[]>();
  enforcement.onApplied.add(() => void (known = new WeakMap()));
  const namesOf = (owner: Owner): string[] => {
    const { identity: id, labels } = owner;
    const names =
      known.get(owner) ??
      (enforcement.hasNames(id)
        ? interceptedNames(enforcement.compiled, { id, labels }, enforcement.context)
        : []);
    known.set(owner, names);
    return names;
  };
  return () =>
    endpoints
      .list()
      .toReversed()
      .flatMap(({ owner }) => (owner ? namesOf(owner) : []));
}

export class ExpectedNames {
  readonly #authority: InterceptionSources['authority'];
  #certificates = new Map<string, string>();

  constructor(authority: InterceptionSources['authority']) {
    this.#authority = authority;
  }

  /** The PEM for each name. */
  get certificates(): ReadonlyMap<string, string> {
    return this.#certificates;
  }

  /**
   * Forgets all certificates. Call it when the CA's certificates change, or when the proxy ends: loading them all at
   * its next start would delay a container.
   */
  clear(): void {
    this.#certificates = new Map();
  }

  /**
   * Drops the certificates of the names that are no longer in `listed`, and signs one that is missing. It signs only
   * one, because a DNS answer or a container's start may have to wait while the proxy loads it. Resolves to whether
   * anything has changed.
   */
  async advance(listed: readonly string[]): Promise<boolean> {
    const wanted = new Set([...new Set(listed)].slice(0, MAX_EXPECTED));
    const certificates = this.#certificates;
    const gone = [...certificates.keys()].filter((name) => !wanted.has(name));
    for (const name of gone) certificates.delete(name);
    const next = [...wanted].find((name) => !certificates.has(name));
    if (next === undefined) return gone.length > 0;
    // A failure is ignored here, because the CA reports its own problems.
    const certificate = await this.#authority.certificateFor(next).catch(() => undefined);
    if (certificate !== undefined) certificates.set(next, certificate);
    return certificate !== undefined || gone.length > 0;
  }
}
