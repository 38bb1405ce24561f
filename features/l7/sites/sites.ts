/** Turns the filters of slots, resolved names, secrets and certificates into what an engine needs. */
import { describeError, monotonicClock } from '../../../base/core/index.ts';
import { type RequestRecord, type Slot, UNTRUSTED } from '../engine.ts';
import { drainingSites } from './draining.ts';
import { HiddenValues } from './hidden-values.ts';
import { MAX_NAMES, OpenedNames } from './opened-names.ts';
import { plainSlot } from './plain-slot.ts';
import { SecretValues } from './secret-values.ts';
import type { SiteSources } from './sources.ts';
import { releasedSlot, resolvedPatterns, tlsSlot } from './tls-slot.ts';
import { slotTreatment } from './treatment.ts';
import { UnopenedAddresses } from './unopened-addresses.ts';

/** Certificates are renewed, and addresses expire. */
const REVIEW_MS = 60_000;

export interface Completed {
  slots: Slot[];
  /** Call it when the engine has the slots. */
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

  /** Call it when filters or secrets have changed. */
  review(): void {
    this.#reviewAt = 0;
    this.#hidden.set(this.#sources.secrets.list().flatMap(({ value }) => value ?? []));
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

  /** The sides of `planned` can have filters of any kind. A slot whose secret or certificate is missing allows less. */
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

  /** Once for each batch of records, because it compares the name with all patterns. */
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
