/** Turns the filters of slots, resolved names, secrets and certificates into what an engine needs. */
import { describeError, monotonicClock } from '../../../base/core/index.ts';
import {
  hostPattern,
  type HttpFilter,
  type HttpRule,
  passesOtherProtocols,
  type RequestKind,
  selectsName,
  type TlsFilter,
  treatName,
} from '../../../policy/index.ts';
import { secretTexts } from '../../secrets/index.ts';
import { type RequestRecord, type Slot, type SlotSide, UNTRUSTED } from '../engine.ts';
import { HiddenValues } from './hidden-values.ts';
import { limitField } from './limited.ts';
import { SecretValues } from './secret-values.ts';
import type { ResolvedNames, SiteSources } from './sources.ts';
import { releasedSlot, resolvedPatterns, tlsSlot } from './tls-slot.ts';
import { slotTreatment } from './treatment.ts';

/** The interval of reviews, in which certificates are renewed and addresses expire. */
const REVIEW_MS = 60_000;
/** The limit of draining names in a slot. The oldest are forgotten first. */
const MAX_DRAINING = 256;
/**
 * @limit L7 | intercepted names, each with its certificate, for one wildcard | A further name replaces one that was
 * idle for a minute; otherwise its handshakes are refused.
 */
export const MAX_NAMES = 256;
/** The time without use after which a name makes room for another. That also limits the rate of signing. */
export const IDLE_MS = 60_000;

export interface Completed {
  slots: Slot[];
  /** Notes that the engine has the slots. */
  onLoaded(): void;
}

export class Sites {
  readonly #sources: SiteSources;
  readonly #names = new OpenedNames(() => monotonicClock.now());
  readonly #unopened: UnopenedAddresses;
  readonly #hidden = new HiddenValues();
  /** The addresses that the engine has for each name, as text. */
  #loaded = new Map<string, string>();
  /** The last result, by number. */
  #slots = new Map<number, Slot>();
  /** The names with a certificate of weir's authority. */
  #signed = new Set<string>();
  #problems: string[] = [];
  /** When the opened names are chosen again. */
  #reviewAt = 0;
  /** The server names in the current batch of records. */
  readonly #used = new Set<string>();

  constructor(sources: SiteSources) {
    this.#sources = sources;
    this.#unopened = new UnopenedAddresses(sources.names);
    this.review();
  }

  /** Why rules allow less than they say. */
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

  /** Chooses the opened names again. Call it when filters or secrets have changed. */
  review(): void {
    this.#reviewAt = 0;
    this.#hidden.set(this.#sources.secrets.list().flatMap(secretTexts));
  }

  /** Records an answer for a name. Returns whether the engine lacks the name, or one of its addresses. */
  lacks(name: string): boolean {
    const addresses = this.#sources.names.addressesOf(name);
    const isOpened = addresses.length > 0 && this.#names.use(name);
    return this.#unopened.lacks(name) || (isOpened && this.#loaded.get(name) !== addresses.join());
  }

  /** Returns a record with hints, and without values of secrets. A name with requests keeps its certificate. */
  report(record: RequestRecord): RequestRecord {
    if (record.serverName !== undefined) this.#noteUse(record.serverName);
    const { reason, request } = record;
    if (reason !== UNTRUSTED || request.kind !== 'tls') return this.#hidden.hide(record);
    const hint = this.#signed.has(request.serverName)
      ? `point the program to ${this.#sources.bundle}, as in docs/guides/https.md#trust`
      : 'it needs the authority of the secret in terminatingTLS';
    return this.#hidden.hide({ ...record, reason: `${reason}: ${hint}` });
  }

  /**
   * Adds sites, secrets and certificates to slots. The sides of `planned` can have filters of any kind. A slot whose
   * secret or certificate is missing allows less.
   */
  async complete(planned: readonly Slot[]): Promise<Completed> {
    const { names, authority } = this.#sources;
    const secrets = new SecretValues(this.#sources.secrets);
    if (this.isDue)
      this.#choose(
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
      if (slot.kind !== 'tls') return plainSlot(slot, secrets);
      const former = this.#slots.get(slot.number);
      const released = releasedSlot(slot, former);
      const draining = released ? (former?.draining ?? []) : drainingSites(slot, former, secrets);
      const completed = released ?? (await tlsSlot(slot, { secrets, resolved, certificateFor }));
      return draining.length === 0 ? completed : { ...completed, draining };
    };
    const unopened = this.#unopened.complete(planned);
    const slots = await Promise.all(unopened.slots.map(complete));
    this.#slots = new Map(slots.map((slot) => [slot.number, slot]));
    this.#signed = signed;
    this.#problems = [...secrets.problems];
    const loaded = new Map(resolved.map(({ name, addresses }) => [name, addresses.join()]));
    const onLoaded = (): void => {
      this.#loaded = loaded;
      unopened.onLoaded();
    };
    return { slots, onLoaded };
  }

  /**
   * Notes that a server name is in use. It does so once for each batch of records, because it compares the name with
   * all patterns.
   */
  #noteUse(name: string): void {
    if (this.#used.has(name) || !this.#loaded.has(name)) return;
    if (this.#used.size === 0) queueMicrotask(() => this.#used.clear());
    this.#used.add(name);
    this.#names.use(name);
  }

  #choose(slots: readonly Slot[], secrets: SecretValues): void {
    this.#unopened.follow(slots);
    const opening = slots.filter((slot) => resolvedPatterns(slot, secrets).length > 0);
    const patterns = new Set(opening.flatMap((slot) => resolvedPatterns(slot, secrets)));
    const learned = patterns.size === 0 ? [] : this.#sources.names.list();
    const resolved = new Set(learned.toSorted((a, b) => b.expires - a.expires).map(({ name }) => name));
    this.#names.follow(patterns, resolved, (name) =>
      opening.some((slot) => slotTreatment(slot, name, secrets)?.isResolved === true),
    );
    this.#reviewAt = patterns.size === 0 ? Infinity : monotonicClock.now() + REVIEW_MS;
  }
}

type Draining = NonNullable<Slot['draining']>;

/**
 * Keeps the open connections of a name that is not opened any more, for example because its secret is deleted. Returns
 * the names for which a new connection to the same address would pass unopened, so they allow nothing more.
 */
export function drainingSites(slot: Slot, former: Slot | undefined, secrets: SecretValues): Draining {
  const opened = (former?.sites ?? []).flatMap(({ names, origin }) =>
    origin === undefined || Object.keys(origin).length > 0 ? [] : names,
  );
  const passes = (name: string): boolean =>
    [slot.egress, slot.ingress].every(
      (side) =>
        side === undefined ||
        (side.filter.kind === 'tls' && treatName(side.filter, name, secrets.namesOf).action === 'pass'),
    );
  return [...(former?.draining ?? []), ...opened]
    .filter(({ name }) => passes(name))
    .map(({ name, addresses = [] }) => ({
      name,
      addresses: addresses.filter((address) => slot.unopenedAt?.includes(address) ?? true),
    }))
    .filter(({ addresses }) => addresses.length > 0)
    .slice(-MAX_DRAINING);
}

/**
 * Returns the lists of names to whose addresses a slot is limited; none in audit mode, which lets pass what the rules
 * deny.
 */
function addressLists({ egress }: Slot): string[][] | undefined {
  return egress?.filter.kind === 'tls' && !egress.isAudited ? egress.filter.unopenedAt : undefined;
}

/** Follows the addresses of the names in `unopenedAt` of filters. */
export class UnopenedAddresses {
  readonly #names: ResolvedNames;
  /** By selector. */
  #addresses = new Map<string, Set<string>>();
  /** The addresses that the engine has. */
  #loaded = new Map<string, Set<string>>();

  constructor(names: ResolvedNames) {
    this.#names = names;
  }

  /** Takes the slots in force, and forgets the addresses that have expired. */
  follow(slots: readonly Slot[]): void {
    const selectors = slots.flatMap((slot) => addressLists(slot)?.flat() ?? []);
    this.#addresses = new Map(selectors.map((selector) => [selector, new Set()]));
    if (selectors.length > 0)
      for (const name of new Set(this.#names.list().map((each) => each.name))) this.lacks(name);
  }

  /** Records an answer for a name. Returns whether the engine lacks one of its addresses. */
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

  /** Returns the slots with `unopenedAt`. Call `onLoaded` when the engine has them. */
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
      return { ...slot, unopenedAt: inAll.toSorted() };
    };
    return { slots: slots.map(complete), onLoaded: () => (this.#loaded = known) };
  }
}

/**
 * Returns a side with only the rules of one kind. Rules for another protocol allow nothing. The server names of a label
 * restrict only TLS.
 */
function ofKind(kind: RequestKind, { filter, isAudited }: SlotSide): SlotSide {
  if (filter.kind === kind) return { filter, isAudited };
  const passes = filter.kind === 'tls' && passesOtherProtocols(filter);
  return { filter: { kind, layers: passes ? [] : [[]] }, isAudited };
}

/** Returns an entry that also demands a host of the pattern; none if it has a host of its own. */
function forHosts(pattern: string, entry: HttpRule): HttpRule[] {
  if (pattern === '' || pattern === '*') return [entry];
  return entry.host === undefined ? [{ ...entry, host: hostPattern(pattern) }] : [];
}

/**
 * Returns the server's rules on TLS as rules on requests, for a client whose `originatingTLS` would open that TLS with
 * the host as server name. If the server's side ends TLS for any name, only such names pass.
 */
function insideTls({ layers }: TlsFilter): { filter: HttpFilter; endsTls: boolean } {
  const opening = layers.flat().flatMap(({ inside }) => inside ?? []);
  const originatingTLS = opening.find((inside) => inside.originatingTLS)?.originatingTLS;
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
    endsTls: opening.length > 0,
  };
}

function originatingTls(side: SlotSide | undefined): HttpFilter['originatingTLS'] {
  return side?.filter.kind === 'http' ? side.filter.originatingTLS : undefined;
}

/** Returns the server's side, and the secret for the TLS that the server gets. */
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
    // audit mode must not send in plain text what is meant for TLS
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

/** Chooses the resolved names that get a certificate. A container can resolve any number of names under a wildcard. */
export class OpenedNames {
  readonly #now: () => number;
  /** For each pattern, when its names were used last, the oldest first. */
  readonly #patterns = new Map<string, Map<string, number>>();
  /** When each pattern had no room for a name last. */
  readonly #refusedAt = new Map<string, number>();
  #isOpened: (name: string) => boolean = () => false;

  constructor(now: () => number) {
    this.#now = now;
  }

  get all(): string[] {
    return [...new Set([...this.#patterns.values()].flatMap((names) => [...names.keys()]))].toSorted();
  }

  /** The patterns that have recently had no room for a name. */
  get full(): string[] {
    const since = this.#now() - IDLE_MS;
    return [...this.#refusedAt].flatMap(([pattern, time]) => (time > since ? pattern : []));
  }

  /** Takes the patterns in force. `resolved` are all names with addresses, the latest first. */
  follow(
    patterns: ReadonlySet<string>,
    resolved: ReadonlySet<string>,
    isOpened: (name: string) => boolean,
  ): void {
    this.#isOpened = isOpened;
    for (const map of [this.#patterns, this.#refusedAt])
      for (const pattern of map.keys()) if (!patterns.has(pattern)) map.delete(pattern);
    for (const pattern of patterns) {
      const known = this.#patterns.get(pattern) ?? new Map<string, number>();
      const kept = [...known].filter(([name]) => resolved.has(name) && isOpened(name));
      const others = (pattern.includes('*') ? [...resolved] : [pattern])
        .filter(
          (name) => selectsName(pattern, name) && resolved.has(name) && !known.has(name) && isOpened(name),
        )
        .slice(0, MAX_NAMES - kept.length)
        .map((name): [string, number] => [name, -Infinity]);
      // ended containers may have resolved the others, so they make room at once until they are used
      this.#patterns.set(pattern, new Map([...others.toReversed(), ...kept]));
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

  #admits(pattern: string, names: Map<string, number>, name: string): boolean {
    if (!this.#isOpened(name)) return false;
    const [oldest] = names;
    if (oldest === undefined || names.size < MAX_NAMES) return true;
    if (this.#now() - oldest[1] >= IDLE_MS) return names.delete(oldest[0]);
    this.#refusedAt.set(pattern, this.#now());
    return false;
  }
}
