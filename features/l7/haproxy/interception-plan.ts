/**
 * Works out what HAProxy needs to intercept TLS, that is, to decrypt a container's HTTPS so that it can check the
 * requests or add a secret. The input says which server names to intercept, at which addresses, and with which rules
 * and certificates. The output, the "plan", has the lines of HAProxy's maps (lookup tables) and its lists of
 * certificates. Other files load the plan. It is computed from nothing each time; plan-cache.ts only remembers the
 * results of the slow functions.
 *
 * - A "site" is a group of intercepted names with the same HTTP rules and secrets.
 * - An "origin" is a set of TLS settings towards servers: the trusted CAs, and possibly a client certificate.
 *
 * For example, slot 513 intercepts api.example.com, which has resolved to 192.0.2.1. The plan has its certificate in
 * the list `list0`, its rules in `site2.map`, and this line in `NAMES_MAP`:
 *
 *     513/api.example.com/192.0.2.1 site2.map/RULES-ID/ORIGIN/list0
 *
 * The ID of a site's rules is a digest of their content. So a new name changes no rules, and a name can never lead to
 * the rules or secrets of another site while the maps change one after the other.
 */
import { type Denials, hasRequest, selectsName } from '../../../policy/index.ts';
import {
  isTerminatingSlot,
  type Origin,
  type InterceptedGroup,
  type InterceptedName,
  type Slot,
} from '../engine.ts';
import { pemDigest, type PemFile } from './pem.ts';
import {
  DENIED,
  drainingLines,
  NAMES_MAP,
  NO_SITE,
  ORIGINS_MAP,
  patternLine,
  PATTERNS_MAP,
  PLAIN,
  REFUSED,
  RULE_MAPS,
  SECRETS_MAP,
  passthroughLines,
} from './interception-maps.ts';
import { PlanCache } from './plan-cache.ts';
import type { SiteRules } from './site-rules.ts';
import { listName, type OriginFiles, type TlsNeeds } from './tls-setup.ts';

const SERVER_NAME = /^[a-z\d_-]+(\.[a-z\d_-]+)*$/;

export interface InterceptionPlan extends TlsNeeds {
  maps: Map<string, string[]>;
  /** Lists of certificates by server name. A name with several certificates is in several lists. */
  lists: Map<string, PemFile>[];
  /**
   * The certificates for the slots that have a listener which decrypts by itself (terminating.ts), by slot. They stay
   * while the slot uses a shared internal listener instead, for the handshakes in progress.
   */
  slotLists: Map<number, Map<string, PemFile>>;
  problems: string[];
}

/** The patterns, and the names with their addresses, that earlier sites of the same slot have taken. The first site wins. */
interface Earlier {
  patterns: string[];
  names: Map<string, string[]>;
}

export class InterceptionPlanner {
  readonly #cache = new PlanCache();

  /**
   * Returns the maps and certificates for these slots. `roots` is the PEM of the CAs that verify servers by default.
   * `expected` has certificates to load in advance, by name. A name that cannot be served is refused, and is listed in
   * `problems`.
   */
  plan(
    slots: readonly Slot[],
    roots: string,
    expected: ReadonlyMap<string, string> = new Map(),
  ): InterceptionPlan {
    this.#cache.nextRound();
    const builder = new PlanBuilder(this.#cache, roots);
    for (const slot of slots.toSorted((a, b) => a.number - b.number)) builder.add(slot);
    builder.addExpected(expected);
    return builder.finish();
  }
}

/** Collects the lines and files of one call of `plan`. */
class PlanBuilder {
  readonly #cache: PlanCache;
  readonly #roots: PemFile | undefined;
  readonly #rules = new Set<SiteRules>();
  readonly #lines = { names: [] as string[], patterns: [] as string[], origins: [] as string[] };
  readonly #lists: InterceptionPlan['lists'] = [];
  readonly #slotLists: InterceptionPlan['slotLists'] = new Map();
  readonly #certificates = new Map<string, PemFile>();
  readonly #origins = new Map<string, OriginFiles>();
  readonly #problems = new Set<string>();

  constructor(cache: PlanCache, roots: string) {
    this.#cache = cache;
    this.#roots = this.#cache.authorityFile(roots);
  }

  add(slot: Slot): void {
    const { number, kind, origin } = slot;
    if (kind === 'http' && origin !== undefined)
      this.#lines.origins.push(`${number} ${this.#origin(origin, 'a rule on HTTP') ?? REFUSED}`);
    if (kind === 'tls') this.#addTls(slot);
  }

  #addTls({ number, sites = [], intercepted = [], draining, passthroughTo, ...slot }: Slot): void {
    this.#addDenied(number, slot.egress?.filter.denied);
    const earlier: Earlier = { patterns: [], names: new Map() };
    for (const site of sites) {
      const target = this.#addSiteRules(site);
      for (const name of site.names) this.#addName(number, name, target, earlier);
    }
    this.#addDraining(number, draining);
    for (const line of passthroughTo ? passthroughLines(number, passthroughTo) : [])
      this.#lines.names.push(line);
    this.#lines.patterns = this.#lines.patterns.concat(this.#cache.refusalLines(number, intercepted));
  }

  /**
   * Adds the certificates of names that have not resolved yet. Call it after `add`. These names come first in the list,
   * so that the list stays the same when one of them resolves.
   */
  addExpected(certificates: ReadonlyMap<string, string>): void {
    const files = new Map<string, PemFile>();
    for (const [name, pem] of certificates) {
      const file = SERVER_NAME.test(name) ? this.#cache.keyPairFile(pem, name) : undefined;
      if (file !== undefined) files.set(name, file);
    }
    if (files.size > 0) this.#lists[0] = new Map([...files, ...(this.#lists[0] ?? [])]);
  }

  finish(): InterceptionPlan {
    const maps = new Map(RULE_MAPS.map((name): [string, string[]] => [name, []]));
    const rules = [...this.#rules].toSorted((a, b) => (a.lines.id < b.lines.id ? -1 : 1));
    for (const part of ['matches', 'defaults'] as const)
      for (const { map, lines } of rules) maps.get(map)?.push(...lines[part]);
    const secrets = rules.flatMap(({ lines: { id, fixedChanges } }) =>
      fixedChanges === undefined ? [] : `${id} ${fixedChanges}`,
    );
    const { names, patterns, origins } = this.#lines;
    return {
      maps: maps
        .set(SECRETS_MAP, secrets)
        .set(NAMES_MAP, names)
        .set(PATTERNS_MAP, [...patterns, `^ ${NO_SITE}`])
        .set(ORIGINS_MAP, origins),
      lists: this.#lists,
      slotLists: this.#slotLists,
      certificates: [...this.#certificates.values()],
      origins: [...this.#origins.values()],
      spareOrigins: this.#roots === undefined ? [] : [originFiles(this.#roots)],
      problems: [...this.#problems, ...rules.flatMap(({ lines }) => lines.problems)],
    };
  }

  /**
   * Adds a site's rules and origin to the plan. Returns the site's map value without the listener, `MAP/RULES/ORIGIN`,
   * or undefined if the site is refused.
   */
  #addSiteRules(site: InterceptedGroup): string | undefined {
    const [first] = site.names;
    if (first === undefined) return undefined;
    if (site.origin === undefined && site.headers.length > 0)
      return this.#refuse(first.name, 'a secret needs TLS to the server');
    const origin = site.origin === undefined ? PLAIN : this.#origin(site.origin, first.name);
    if (origin === undefined) return undefined;
    const rules = this.#cache.siteRules(site);
    this.#rules.add(rules);
    return `${rules.map}/${rules.lines.id}/${origin}`;
  }

  /** Adds the lines for one name or pattern of a site. `target` is the result of `#addSiteRules`. */
  #addName(
    slot: number,
    siteName: InterceptedName,
    target: string | undefined,
    { patterns, names }: Earlier,
  ): void {
    const { name, addresses } = siteName;
    const isTakenByPattern = (): boolean => patterns.some((each) => each === '' || selectsName(each, name));
    if (addresses !== undefined && (!SERVER_NAME.test(name) || isTakenByPattern())) return;
    const listener = target && this.#addCertificate(slot, siteName);
    const value = listener === undefined ? REFUSED : `${target}/${listener}`;
    if (addresses === undefined) {
      patterns.push(name);
      this.#lines.patterns.push(patternLine(slot, name, value));
      return;
    }
    const taken = names.get(name) ?? [];
    const free = addresses.filter((address) => !taken.includes(address));
    names.set(name, taken.concat(free));
    this.#lines.names.push(...this.#cache.nameLines(slot, name, free, value));
  }

  /** Adds the lines for the names that `weir.egress-deny` denies as a whole. */
  #addDenied(slot: number, denied: Denials = []): void {
    for (const { match } of denied)
      if (!hasRequest(match)) this.#lines.patterns.push(patternLine(slot, match.name, DENIED));
  }

  /** Adds the lines for open connections to names that are no longer intercepted. They get no rules and no secrets. */
  #addDraining(slot: number, draining: Slot['draining'] = []): void {
    for (const { name, addresses } of draining) {
      const target = this.#addSiteRules({ names: [{ name, certificate: '' }], headers: [], origin: {} });
      if (target !== undefined && SERVER_NAME.test(name))
        this.#lines.names.push(...drainingLines(slot, name, addresses, target));
    }
  }

  /**
   * Adds the certificate of a name to the plan, and returns the listener that has it, or undefined if it is unusable. A
   * list finds a certificate by the exact name, so the certificate of a pattern (which has no `addresses`) needs its
   * own listener.
   */
  #addCertificate(slot: number, { name, addresses, certificate }: InterceptedName): string | undefined {
    const file = this.#cache.keyPairFile(certificate, addresses === undefined ? '' : name);
    if (file === undefined) return this.#refuse(name, 'its certificate or key is not valid, or too weak');
    if (addresses === undefined) {
      this.#certificates.set(file.name, file);
      return file.name;
    }
    if (isTerminatingSlot(slot))
      this.#slotLists.set(slot, (this.#slotLists.get(slot) ?? new Map<string, PemFile>()).set(name, file));
    const found = this.#lists.findIndex((list) => (list.get(name) ?? file).name === file.name);
    const at = found < 0 ? this.#lists.push(new Map()) - 1 : found;
    this.#lists[at]?.set(name, file);
    return listName(at);
  }

  /**
   * Adds an origin to the plan, and returns the name of its `server` lines. If the origin is unusable, it returns
   * undefined and adds a problem, which names `neededBy`.
   */
  #origin(origin: Origin, neededBy: string): string | undefined {
    const authority =
      origin.authority === undefined ? this.#roots : this.#cache.authorityFile(origin.authority);
    if (authority === undefined)
      return this.#refuse(neededBy, 'there is no authority to verify the server with');
    const client = origin.client === undefined ? undefined : this.#cache.keyPairFile(origin.client, '');
    if (client === undefined && origin.client !== undefined)
      return this.#refuse(neededBy, 'its client certificate or key is not valid, or too weak');
    const files = originFiles(authority, client);
    this.#origins.set(files.name, files);
    return files.name;
  }

  #refuse(name: string, reason: string): undefined {
    this.#problems.add(`the HTTP proxy refuses connections for ${name || 'any name'}: ${reason}`);
  }
}

function originFiles(authority: PemFile, client?: PemFile): OriginFiles {
  const name = pemDigest(authority.name + (client?.name ?? ''));
  return { name, authority, ...(client !== undefined && { client }) };
}
