/**
 * Fills in what the policy leaves open, before a proxy gets its rules. To check HTTPS requests or add a secret to them,
 * the proxy must intercept (decrypt) TLS. The policy has only patterns of names and the names of secrets, but the proxy
 * needs concrete values: a certificate for each name, the addresses to which the name has resolved, and the values of
 * the secrets. These change without any change of policy, most often with a DNS answer.
 *
 * `SlotCompleter` adds these values. It also remembers what the proxy has loaded, so that a container's DNS answer
 * waits for the proxy only if the answer brings something new.
 *
 * - An "engine" is a proxy that enforces rules on requests: HAProxy, Envoy or the Kafka proxy.
 * - A slot has two "sides", client and server, and the rules of a side are its "filter".
 * - A filter has a "layer" for each source of rules, and a request must match one alternative of every layer. So
 *   `layers: []` allows everything, and `layers: [[]]` nothing.
 * - A "site" is a group of intercepted names with the same rules. Its "origin" is its TLS settings towards the server.
 *
 * For example, a slot has an HTTP rule for `*.example.com` on port 443, and its container resolves api.example.com to
 * 192.0.2.1. `lacks` returns true, so the answer is held. `complete` gets a certificate for api.example.com, and adds
 * the name with that address to a site of the slot. When the engine has loaded the slot, the container gets its answer.
 * The next answer with the same address does not wait.
 */
import { describeError, monotonicClock } from '../../../base/core/index.ts';
import {
  hostPattern,
  type HttpFilter,
  type HttpRule,
  passesOtherProtocols,
  type RequestKind,
  selectsName,
  type TlsFilter,
} from '../../../policy/index.ts';
import { secretTexts } from '../../secrets/index.ts';
import { type RequestRecord, type Slot, type SlotSide, UNTRUSTED } from '../engine.ts';
import { HiddenValues } from './hidden-values.ts';
import { limitField } from './limited.ts';
import { SecretValues } from './secret-values.ts';
import type { ResolvedNames, InterceptionSources } from './sources.ts';
import { releasedSlot, resolvedPatterns, type SlotMemo, tlsSlot } from './tls-slot.ts';
import { knownTreatment, slotTreatment } from './treatment.ts';

/** The interval at which the intercepted names are chosen again, so that certificates are renewed and addresses expire. */
const REVIEW_MS = 60_000;
/** The limit of draining names (see `drainingNames`) in a slot. The oldest are forgotten first. */
const MAX_DRAINING = 256;
/**
 * @limit L7 | names under one wildcard, such as `*.example.com`, whose TLS a host intercepts at the same time | Each
 * name needs its own certificate. A further name replaces one that was not used for a minute. If all are in use, TLS
 * connections to the new name are refused, and `weir status` warns. Retry later, or split the wildcard into narrower
 * ones or exact names, each of which has its own limit.
 */
export const MAX_NAMES = 256;
/** After this time without use, a name can be evicted for another. That also limits the rate of signing. */
export const IDLE_MS = 60_000;

export interface Completed {
  slots: Slot[];
  /** Records that the engine has loaded the slots. Call it after `apply` has succeeded. */
  onLoaded(): void;
}

export class SlotCompleter {
  readonly #sources: InterceptionSources;
  readonly #names = new InterceptedNames(() => monotonicClock.now());
  readonly #passthrough: PassthroughAddresses;
  readonly #hidden = new HiddenValues();
  /** The addresses that the engine has loaded for each intercepted name, joined with commas. */
  #loaded = new Map<string, string>();
  /** The slots that the last call of `complete` returned, by number. */
  #slots = new Map<number, Slot>();
  /** The names whose certificate comes from weir's CA. */
  #signed = new Set<string>();
  #problems: string[] = [];
  /** The time at which the intercepted names are chosen again. */
  #reviewAt = 0;
  /** The cached results for the `planned` list of the last call of `complete`, by slot number. */
  #memos: { planned: readonly Slot[]; bySlot: Map<number, SlotMemo> } | undefined;
  /** The server names that have already been marked as used in the current batch of records. */
  readonly #used = new Set<string>();

  constructor(sources: InterceptionSources) {
    this.#sources = sources;
    this.#passthrough = new PassthroughAddresses(sources.names);
    this.review();
  }

  /** The reasons why rules allow less than they say, such as a missing secret. */
  get problems(): string[] {
    const full = this.#names.full.map(
      (pattern) => `new names of ${pattern} are refused, because ${MAX_NAMES} of them are in use`,
    );
    return [...this.#problems, ...full];
  }

  /** Whether the slots should be completed again, although no filter has changed. */
  get isDue(): boolean {
    return monotonicClock.now() >= this.#reviewAt;
  }

  /** Makes the next `complete` choose the intercepted names again. Call it when filters or secrets have changed. */
  review(): void {
    this.#reviewAt = 0;
    this.#hidden.set(this.#sources.secrets.list().flatMap(secretTexts));
  }

  /**
   * Records a DNS answer for a name. Returns whether the engine needs an update, because it lacks the name or an
   * address.
   */
  lacks(name: string): boolean {
    if (this.#names.isEmpty) return this.#passthrough.lacks(name);
    const addresses = this.#sources.names.addressesOf(name);
    const isIntercepted = addresses.length > 0 && this.#names.use(name);
    return this.#passthrough.lacks(name) || (isIntercepted && this.#loaded.get(name) !== addresses.join());
  }

  /**
   * Returns the record without the values of secrets, and with a hint if the client rejected the certificate. It also
   * marks the server name as used, so that a name with requests keeps its certificate.
   */
  report(record: RequestRecord): RequestRecord {
    if (record.serverName !== undefined) this.#noteUse(record.serverName);
    const { reason, request } = record;
    if (reason !== UNTRUSTED || request.kind !== 'tls') return this.#hidden.hide(record);
    const hint = this.#signed.has(request.serverName)
      ? `point the program to ${this.#sources.bundle}, see weir help https#trust`
      : 'it needs the authority of the secret in terminatingTLS';
    return this.#hidden.hide({ ...record, reason: `${reason}: ${hint}` });
  }

  /**
   * Adds intercepted names, secrets and certificates to slots. The sides of `planned` can have filters of any kind. A
   * slot whose secret or certificate is missing allows less. It is faster if `planned` is the same array as in the last
   * call.
   */
  async complete(planned: readonly Slot[]): Promise<Completed> {
    const { names, authority } = this.#sources;
    const secrets = new SecretValues(this.#sources.secrets);
    const memos = this.#memosFor(planned);
    if (this.isDue)
      this.#chooseInterceptedNames(
        planned.filter(({ kind }) => kind === 'tls'),
        secrets,
      );
    const resolved = this.#names.all
      .map((name) => ({ name, addresses: names.addressesOf(name) }))
      .filter(({ addresses }) => addresses.length > 0);
    const signed = new Set<string>();
    const certificateFor = (name: string): Promise<string | undefined> => {
      signed.add(name);
      return authority.certificateFor(name).catch((error: unknown) => {
        secrets.problems.add(`names without a certificate are refused: ${describeError(error)}`);
        return undefined;
      });
    };
    const complete = async (slot: Slot): Promise<Slot> => {
      const memo: SlotMemo = memos.get(slot.number) ?? { rules: new Map() };
      memos.set(slot.number, memo);
      if (slot.kind !== 'tls') return (memo.plain ??= plainSlot(slot, secrets));
      const former = this.#slots.get(slot.number);
      // `released` is set only for a slot whose rules were all removed, and which just serves its open connections.
      const released = releasedSlot(slot, former);
      // A name can stop being intercepted only when the cache was reset, as after a change of rules. Otherwise the
      // former sites need no check.
      const formerToCheck = memo.patterns === undefined ? former : former && { ...former, sites: [] };
      const draining = released ? (former?.draining ?? []) : drainingNames(slot, formerToCheck, secrets);
      const completed = released ?? (await tlsSlot(slot, { secrets, resolved, certificateFor, memo }));
      return draining.length === 0 ? completed : { ...completed, draining };
    };
    const passthrough = this.#passthrough.complete(planned);
    const slots = await Promise.all(passthrough.slots.map(complete));
    this.#slots = new Map(slots.map((slot) => [slot.number, slot]));
    this.#signed = signed;
    this.#problems = [...secrets.problems];
    const loaded = new Map(resolved.map(({ name, addresses }) => [name, addresses.join()]));
    const onLoaded = (): void => {
      this.#loaded = loaded;
      passthrough.onLoaded();
    };
    return { slots, onLoaded };
  }

  /**
   * Returns the cache for `planned`. It starts empty while there are problems, because a cached result would not report
   * them again.
   */
  #memosFor(planned: readonly Slot[]): Map<number, SlotMemo> {
    if (this.#memos?.planned !== planned || this.isDue || this.#problems.length > 0)
      this.#memos = { planned, bySlot: new Map() };
    return this.#memos.bySlot;
  }

  /**
   * Marks a server name as used. It does so once for each batch of records, because it compares the name with all
   * patterns.
   */
  #noteUse(name: string): void {
    if (this.#used.has(name) || !this.#loaded.has(name)) return;
    if (this.#used.size === 0) queueMicrotask(() => this.#used.clear());
    this.#used.add(name);
    this.#names.use(name);
  }

  /** Chooses again which resolved names are intercepted, and sets the time of the next review. */
  #chooseInterceptedNames(slots: readonly Slot[], secrets: SecretValues): void {
    this.#passthrough.follow(slots);
    const interceptingSlots = slots.filter((slot) => resolvedPatterns(slot, secrets).length > 0);
    const patterns = new Set(interceptingSlots.flatMap((slot) => resolvedPatterns(slot, secrets)));
    const learned = patterns.size === 0 ? [] : this.#sources.names.list();
    const resolved = new Set(learned.toSorted((a, b) => b.expires - a.expires).map(({ name }) => name));
    this.#names.follow(patterns, resolved, (name) =>
      interceptingSlots.some((slot) => slotTreatment(slot, name, secrets)?.isResolved === true),
    );
    this.#reviewAt = patterns.size === 0 ? Infinity : monotonicClock.now() + REVIEW_MS;
  }
}

type Draining = NonNullable<Slot['draining']>;

/**
 * Returns the names that are no longer intercepted, for example because their secret was deleted, but whose open
 * connections may continue. It keeps only names for which a new connection to the same address would pass without
 * interception, so they allow nothing extra.
 */
export function drainingNames(slot: Slot, former: Slot | undefined, secrets: SecretValues): Draining {
  // Only names whose server is verified with the host's roots, without a client certificate, can drain.
  const intercepted = (former?.sites ?? []).flatMap(({ names, origin }) =>
    origin === undefined || Object.keys(origin).length > 0 ? [] : names,
  );
  const passes = (name: string): boolean =>
    [slot.egress, slot.ingress].every(
      (side) =>
        side === undefined ||
        (side.filter.kind === 'tls' && knownTreatment(side.filter, name, secrets).action === 'pass'),
    );
  return [...(former?.draining ?? []), ...intercepted]
    .filter(({ name }) => passes(name))
    .map(({ name, addresses = [] }) => ({
      name,
      addresses: addresses.filter((address) => slot.passthroughTo?.includes(address) ?? true),
    }))
    .filter(({ addresses }) => addresses.length > 0)
    .slice(-MAX_DRAINING);
}

/**
 * Returns the lists of DNS names that limit where a slot's connections may go without interception: an address must
 * belong to a name of each list. Returns undefined if there is no such limit, as in audit mode, which passes what the
 * rules deny.
 */
function addressLists({ egress }: Slot): string[][] | undefined {
  return egress?.filter.kind === 'tls' && !egress.isAudited ? egress.filter.passthroughTo : undefined;
}

/**
 * Tracks the addresses that a slot may reach without interception. The filter's `passthroughTo` has DNS names
 * and patterns; this class turns them into the addresses for the slot's `passthroughTo`.
 */
export class PassthroughAddresses {
  readonly #names: ResolvedNames;
  /** The resolved addresses, by name or pattern. */
  #addresses = new Map<string, Set<string>>();
  /** The addresses that the engine has loaded, by name or pattern. */
  #loaded = new Map<string, Set<string>>();

  constructor(names: ResolvedNames) {
    this.#names = names;
  }

  /** Starts over with the slots in force, which drops the addresses that have expired. */
  follow(slots: readonly Slot[]): void {
    const selectors = slots.flatMap((slot) => addressLists(slot)?.flat() ?? []);
    this.#addresses = new Map(selectors.map((selector) => [selector, new Set()]));
    if (selectors.length > 0)
      for (const name of new Set(this.#names.list().map((each) => each.name))) this.lacks(name);
  }

  /** Records a DNS answer for a name. Returns whether the engine lacks one of its addresses. */
  lacks(name: string): boolean {
    let isLacking = false;
    for (const [selector, addresses] of this.#addresses) {
      for (const address of selectsName(selector, name) ? this.#names.addressesOf(name) : []) {
        addresses.add(address);
        isLacking ||= this.#loaded.get(selector)?.has(address) !== true;
      }
    }
    return isLacking;
  }

  /** Returns the slots with `passthroughTo`. Call `onLoaded` when the engine has them. */
  complete(slots: readonly Slot[]): { slots: Slot[]; onLoaded(): void } {
    const known = new Map(
      [...this.#addresses].map(([selector, addresses]) => [selector, new Set(addresses)]),
    );
    const addressesOf = (selectors: string[]): Set<string> =>
      new Set(selectors.flatMap((selector) => [...(known.get(selector) ?? [])]));
    const complete = (slot: Slot): Slot => {
      const [first, ...others] = addressLists(slot)?.map(addressesOf) ?? [];
      if (first === undefined) return slot;
      const inAll = [...first].filter((address) => others.every((each) => each.has(address)));
      return { ...slot, passthroughTo: inAll.toSorted() };
    };
    return { slots: slots.map(complete), onLoaded: () => (this.#loaded = known) };
  }
}

/**
 * Returns a side's rules as they apply to a slot of this kind, HTTP or Kafka. Rules for another protocol allow nothing.
 * The exception is the server names of a label, which restrict only TLS, and so allow everything here.
 */
function ofKind(kind: RequestKind, { filter, isAudited }: SlotSide): SlotSide {
  if (filter.kind === kind) return { filter, isAudited };
  const passes = filter.kind === 'tls' && passesOtherProtocols(filter);
  return { filter: { kind, layers: passes ? [] : [[]] }, isAudited };
}

/**
 * Restricts an HTTP rule to the hosts of a name pattern. If the pattern restricts anything, a rule with its own host is
 * dropped.
 */
function forHosts(pattern: string, entry: HttpRule): HttpRule[] {
  if (pattern === '' || pattern === '*') return [entry];
  return entry.host === undefined ? [{ ...entry, host: hostPattern(pattern) }] : [];
}

/**
 * Translates the server's TLS rules into HTTP rules. This is for a client that sends plain HTTP, which the proxy wraps
 * in TLS (`originatingTLS`) with the request's host as server name. `endsTls` says whether the server's rules intercept
 * any name; a layer that does so lets only its intercepted names pass. `inside` has a rule's requirements on the
 * decrypted requests.
 */
function insideTls({ layers }: TlsFilter): { filter: HttpFilter; endsTls: boolean } {
  const interceptions = layers.flat().flatMap(({ inside }) => inside ?? []);
  const originatingTLS = interceptions.find((inside) => inside.originatingTLS)?.originatingTLS;
  const requests = layers.map((layer) =>
    (layer.some(({ inside }) => inside) ? layer.filter(({ inside }) => inside) : layer).flatMap(
      ({ rule, match, inside }) =>
        (inside?.http ?? [{}])
          .flatMap((entry) => forHosts(match, entry))
          .map((entry) => ({ rule, match: entry })),
    ),
  );
  return {
    filter: { kind: 'http', layers: requests, ...(originatingTLS && { originatingTLS }) },
    endsTls: interceptions.length > 0,
  };
}

function originatingTls(side: SlotSide | undefined): HttpFilter['originatingTLS'] {
  return side?.filter.kind === 'http' ? side.filter.originatingTLS : undefined;
}

/** Returns the server's side of a slot, and the secret for the TLS connection to the server, if there is one. */
function serverSide({ kind, egress, ingress }: Slot): [SlotSide | undefined, HttpFilter['originatingTLS']] {
  if (kind !== 'http') return [ingress, undefined];
  const ofClient = originatingTls(egress);
  if (ofClient === undefined || ingress?.filter.kind !== 'tls')
    return [ingress, originatingTls(ingress) ?? ofClient];
  const { filter, endsTls } = insideTls(ingress.filter);
  return [{ ...ingress, filter }, endsTls ? filter.originatingTLS : ofClient];
}

/** Completes a slot whose client sends no TLS: HTTP or Kafka. */
export function plainSlot(slot: Slot, secrets: SecretValues): Slot {
  const { number, kind, egress } = slot;
  const [server, originatingTLS] = serverSide(slot);
  const origin = originatingTLS !== undefined && secrets.origin(originatingTLS);
  const complete = (side: SlotSide): SlotSide => {
    // The secret for TLS is unusable. Deny everything even in audit mode, which must not send in plain text what is meant
    // for TLS.
    if (origin === undefined) return { filter: { kind, layers: [[]] }, isAudited: false };
    const { filter, isAudited } = ofKind(kind, side);
    return { filter: filter.kind === 'http' ? secrets.withValues(filter) : filter, isAudited };
  };
  return {
    number,
    kind,
    ...(egress && { egress: { ...complete(egress), ...limitField(egress) } }),
    ...(server && { ingress: complete(server) }),
    ...(origin && { origin }),
  };
}

/**
 * Chooses which resolved names are intercepted, and so get a certificate. A container can resolve any number of names
 * under a wildcard, so each pattern keeps at most `MAX_NAMES`, and evicts the least recently used one once it is idle.
 */
export class InterceptedNames {
  readonly #now: () => number;
  /** For each pattern, its names with the time of their last use, the oldest first. */
  readonly #patterns = new Map<string, Map<string, number>>();
  /** The time at which each pattern last refused a name because it was full. */
  readonly #refusedAt = new Map<string, number>();
  #isIntercepted: (name: string) => boolean = () => false;

  constructor(now: () => number) {
    this.#now = now;
  }

  /** Whether no pattern is in force. */
  get isEmpty(): boolean {
    return this.#patterns.size === 0;
  }

  get all(): string[] {
    return [...new Set([...this.#patterns.values()].flatMap((names) => [...names.keys()]))].toSorted();
  }

  /** The patterns that have recently refused a name because they were full. */
  get full(): string[] {
    const since = this.#now() - IDLE_MS;
    return [...this.#refusedAt].flatMap(([pattern, time]) => (time > since ? pattern : []));
  }

  /** Sets the patterns in force, and chooses their names. `resolved` has all names with addresses, the latest first. */
  follow(
    patterns: ReadonlySet<string>,
    resolved: ReadonlySet<string>,
    isIntercepted: (name: string) => boolean,
  ): void {
    this.#isIntercepted = isIntercepted;
    for (const map of [this.#patterns, this.#refusedAt])
      for (const pattern of map.keys()) if (!patterns.has(pattern)) map.delete(pattern);
    for (const pattern of patterns) {
      const known = this.#patterns.get(pattern) ?? new Map<string, number>();
      const kept = [...known].filter(([name]) => resolved.has(name) && isIntercepted(name));
      const newNames = (pattern.includes('*') ? [...resolved] : [pattern])
        .filter(
          (name) =>
            selectsName(pattern, name) && resolved.has(name) && !known.has(name) && isIntercepted(name),
        )
        .slice(0, MAX_NAMES - kept.length)
        .map((name): [string, number] => [name, -Infinity]);
      // The new names may come from containers that have ended. So they can be evicted at once, until they are used.
      this.#patterns.set(pattern, new Map([...newNames.toReversed(), ...kept]));
    }
  }

  /** Records that a name was resolved or requested. Returns whether it is one of `all` afterwards. */
  use(name: string): boolean {
    let isKept = false;
    for (const [pattern, names] of this.#patterns) {
      if (!names.delete(name) && !(selectsName(pattern, name) && this.#admits(pattern, names, name)))
        continue;
      names.set(name, this.#now());
      isKept = true;
    }
    return isKept;
  }

  /** Returns whether a pattern takes a new name. A full pattern does so only if it can evict a name that is idle. */
  #admits(pattern: string, names: Map<string, number>, name: string): boolean {
    if (!this.#isIntercepted(name)) return false;
    const [oldest] = names;
    if (oldest === undefined || names.size < MAX_NAMES) return true;
    if (this.#now() - oldest[1] >= IDLE_MS) return names.delete(oldest[0]);
    this.#refusedAt.set(pattern, this.#now());
    return false;
  }
}
