/**
 * Keeps the addresses to which containers have resolved DNS names, so that a rule such as `weir.egress=example.com`
 * allows connections to them.
 *
 * A rule has a name, but the datapath sees only addresses, so each DNS answer adds its addresses there. An "entry" is
 * one address of one name, as one container has resolved it. The hard part is when to remove it: many programs use an
 * address long after its time to live, and the datapath's map of these addresses has limited space. An entry
 * expires ten minutes after its time to live. Even then it stays while a connection uses its address, or while it is
 * among the 1,000 latest expired entries of a running container. Entries are also written to a file and survive a
 * restart of weir, because containers do not repeat their queries.
 *
 * For example, a container resolves example.com with a time to live of 60 s. The entry expires after 11 minutes, but
 * normally stays until the container has ended. Only at a limit is it evicted earlier, once the 60 s are over
 * (name-room.ts).
 */
import { appendFileSync, readFileSync } from 'node:fs';
import {
  backgroundTasks,
  describeError,
  Listeners,
  pairText,
  replaceFile,
  type Subsystem,
  systemClock,
} from '../../../base/core/index.ts';
import { MapFullError } from '../../../base/kernel/index.ts';
import type { NamesOptions } from '../options.ts';
import type { LearnedName, LearnedNamesOptions } from './learned-name.ts';
import { NameRoom } from './name-room.ts';

/** Time for which every address stays allowed after the end of its time to live. */
const GRACE_MS = 600_000;
const COLLECT_MS = 60_000;
const LONGEST_TTL_SECONDS = 86_400;
/**
 * Addresses that one container can add, so that it cannot fill the map, which all containers share.
 * @limit DNS | addresses to which one container has resolved the DNS names that its rules allow | weir evicts addresses
 * whose TTL is over and that have no connection. If there are none, the container cannot connect to newly resolved
 * addresses, and `weir status` warns. Allow the server's CIDR instead of its names, or spread the work over several
 * containers.
 */
const MAX_PER_CONTAINER = 8192;
/**
 * Above this fraction of `MAX_PER_CONTAINER`, entries may soon be evicted. The open connections, whose addresses must
 * stay, are then read in advance.
 */
const CROWDED = 3 / 4;
/** The limit of expired addresses that a running container keeps: much software resolves names only when it starts. */
const MAX_EXPIRED = 1000;
/** The limit of refusals that `RefusedNames` keeps. */
const MAX_NAMES = 1000;

export class LearnedNames {
  /** Called for each answer. One that the proxy needs for intercepting TLS waits for a promise, which must not reject. */
  readonly onAnswer = new Listeners<[name: string], Promise<void> | undefined>();
  readonly #options: LearnedNamesOptions;
  readonly #file: LearnedNamesFile;
  /** The entries, by container, address and name. */
  readonly #entries = new Map<string, LearnedName>();
  /** Numbers of entries by container. */
  readonly #counts = new Map<string, number>();
  /** Numbers of entries by name and address. */
  readonly #addresses = new Map<string, Map<string, number>>();
  /** Chooses the entries to evict at a limit. */
  readonly #room: NameRoom;
  readonly #refused: RefusedNames;

  constructor(options: LearnedNamesOptions) {
    this.#options = options;
    this.#file = new LearnedNamesFile(options.path);
    this.#room = new NameRoom({ ...options, graceMs: GRACE_MS });
    this.#refused = new RefusedNames(options);
  }

  /** Allows the addresses that were known before a restart, also expired ones: a container may be connected to them. */
  load(): void {
    for (const entry of this.#file.read()) {
      this.#set(entry);
      this.#options.named.add(entry.container, entry.name, [entry.address]);
    }
    this.#rewriteFile();
  }

  all(): LearnedName[] {
    return [...this.#entries.values()];
  }

  /** Whether a container has resolved a name to an address. */
  has(entry: Omit<LearnedName, 'expires'>): boolean {
    return this.#entries.has(learnedKey(entry));
  }

  /** Returns the addresses to which any container has resolved a name, sorted. */
  addressesOf(name: string): string[] {
    return [...(this.#addresses.get(name)?.keys() ?? [])].toSorted();
  }

  /** Returns each address of a name once, with the latest time at which it expires. */
  list(): Omit<LearnedName, 'container'>[] {
    const entries = [...this.#entries.values()].toSorted((a, b) => a.expires - b.expires);
    const latest = entries.map(({ container: _, ...entry }) => [pairKey(entry), entry] as const);
    return [...new Map(latest).values()];
  }

  /** Returns the names of running containers whose last new addresses could not be allowed. */
  refused(): RefusedName[] {
    return this.#refused.list();
  }

  /**
   * Allows connections to the addresses of a name, under the rules that contain it. They are in force when this
   * returns. At a limit, expired addresses are evicted. Returns the addresses that rules would allow, but for which
   * there is no space.
   */
  add(name: string, addresses: readonly string[], ttlSeconds: number, container: string): string[] {
    const validUntil = this.#options.now() + Math.min(ttlSeconds, LONGEST_TTL_SECONDS) * 1000;
    const answer = addresses.map((address) => ({ name, address, expires: validUntil + GRACE_MS, container }));
    const added = answer.filter((entry) => this.#renew(entry, validUntil));
    if (added.length === 0) return [];
    let reason = `a container can have ${MAX_PER_CONTAINER} addresses of DNS names that have not expired`;
    try {
      this.#allow(this.#withinLimit(container, added));
    } catch (error) {
      reason = describeError(error);
    }
    if (this.#entries.size > MAX_PER_CONTAINER * CROWDED) this.#room.watchConnections();
    const refused = added.filter((entry) => !this.has(entry));
    if (refused.length === 0) this.#refused.delete(container, name);
    else if (this.#options.isInRules(name)) this.#refused.add({ ...refused[0]!, reason });
    // No rule has this name, so the missing addresses deny nothing.
    else return [];
    return refused.map(({ address }) => address);
  }

  /** Writes the entries of the last calls of `add` to the file. */
  save(): void {
    this.#file.flush();
  }

  /** Removes expired addresses that no container needs any more. */
  async collect(): Promise<void> {
    const unused = this.#removableEntries();
    const needsConnections = unused.length > 0 || this.#entries.size > MAX_PER_CONTAINER * CROWDED;
    const connected = needsConnections ? await this.#room.readConnections() : new Set();
    const running = this.#options.running();
    const isInUse = ({ address, container }: LearnedName): boolean =>
      connected.has(address) && running.has(container);
    // A container may have resolved the name again while the connections were read.
    const isUnchanged = (entry: LearnedName): boolean => this.#entries.get(learnedKey(entry)) === entry;
    const removed = unused.filter((entry) => isUnchanged(entry) && !isInUse(entry));
    this.#remove(removed);
    if (removed.length > 0 || this.#file.lines > 2 * this.#entries.size) this.#rewriteFile();
  }

  /** Returns the expired entries, except the latest `MAX_EXPIRED` of each running container. */
  #removableEntries(): LearnedName[] {
    const [now, running] = [this.#options.now(), this.#options.running()];
    const expired = [...this.#entries.values()].filter(({ expires }) => expires < now);
    const kept = new Map<string, number>();
    return expired
      .toSorted((a, b) => b.expires - a.expires)
      .filter(({ container }) => {
        const count = kept.get(container) ?? 0;
        kept.set(container, count + 1);
        return !running.has(container) || count >= MAX_EXPIRED;
      });
  }

  #remove(entries: readonly LearnedName[]): void {
    for (const entry of entries) this.#delete(entry);
    this.#options.named.remove(entries);
  }

  /** Notes until when an answer is valid. Returns whether the entry is new, or must replace the stored one. */
  #renew(entry: LearnedName, validUntil: number): boolean {
    // This is the same text as `learnedKey`, but cached, because most answers repeat it.
    const known = this.#entries.get(pairText(pairText(entry.container, entry.address), entry.name));
    this.#room.renew(known ?? entry, validUntil);
    // An entry is written again only if the answer's time to live ends after the stored entry expires.
    return known === undefined || known.expires < entry.expires - GRACE_MS;
  }

  /**
   * Returns the entries that may be stored: those that exist already, and as many new ones as the container's limit
   * permits. It evicts older entries of the container if that is necessary and possible.
   */
  #withinLimit(container: string, entries: LearnedName[]): LearnedName[] {
    const space = (): number => Math.max(0, MAX_PER_CONTAINER - (this.#counts.get(container) ?? 0));
    const newEntries = entries.filter((entry) => !this.has(entry));
    if (newEntries.length > space()) this.#makeRoom(newEntries.length, container);
    return [...entries.filter((entry) => this.has(entry)), ...newEntries.slice(0, space())];
  }

  /** Allows the entries in the datapath and stores them. If its map is full, it evicts others and retries once. */
  #allow(entries: readonly LearnedName[]): void {
    if (entries.length === 0) return;
    const [{ named }, { container, name }] = [this.#options, entries[0]!];
    const addresses = entries.map(({ address }) => address);
    try {
      named.add(container, name, addresses);
    } catch (error) {
      if (!(error instanceof MapFullError) || !this.#makeRoom(entries.length)) throw error;
      named.add(container, name, addresses);
    }
    this.#file.append(entries);
    for (const entry of entries) this.#set(entry);
  }

  /** Evicts entries of one container, or of all. Returns whether it has found any. */
  #makeRoom(count: number, container?: string): boolean {
    const removed = this.#room.choose(this.#entries.values(), count, container);
    if (removed.length === 0) return false;
    this.#remove(removed);
    this.#rewriteFile();
    return true;
  }

  #set(entry: LearnedName): void {
    if (!this.#entries.has(learnedKey(entry))) this.#count(entry, 1);
    this.#entries.set(learnedKey(entry), entry);
  }

  #delete(entry: LearnedName): void {
    if (this.#entries.delete(learnedKey(entry))) this.#count(entry, -1);
  }

  #count({ container, name, address }: LearnedName, change: number): void {
    const addresses = this.#addresses.get(name) ?? new Map<string, number>();
    addTo(this.#counts, container, change);
    addTo(addresses, address, change);
    if (addresses.size > 0) this.#addresses.set(name, addresses);
    else this.#addresses.delete(name);
  }

  #rewriteFile(): void {
    this.#file.replace([...this.#entries.values()]);
  }
}

export function openLearnedNames({
  datapath,
  supervisor,
  path,
  log,
}: Pick<NamesOptions, 'datapath' | 'supervisor'> & Pick<LearnedNamesOptions, 'path' | 'log'>): Subsystem & {
  learnedNames: LearnedNames;
} {
  const learnedNames = new LearnedNames({
    path,
    named: datapath.enforcement.named,
    connected: () => datapath.conntrack.destinations(),
    running: () => new Set(datapath.endpoints.list().map(({ owner }) => owner?.containerId ?? '')),
    isInRules: (name) => datapath.enforcement.compiled.names.selecting(name).length > 0,
    now: () => systemClock.now(),
    log,
  });
  const collect = {
    name: 'remove expired addresses of DNS names',
    everyMs: COLLECT_MS,
    run: () => learnedNames.collect(),
  };
  return { learnedNames, restore: () => learnedNames.load(), ...backgroundTasks(supervisor, [collect]) };
}

function addTo(counts: Map<string, number>, key: string, change: number): void {
  const count = (counts.get(key) ?? 0) + change;
  if (count > 0) counts.set(key, count);
  else counts.delete(key);
}

/** Returns the key for a pair of name and address. */
function pairKey({ name, address }: Pick<LearnedName, 'name' | 'address'>): string {
  return `${address} ${name}`;
}

function learnedKey(entry: Omit<LearnedName, 'expires'>): string {
  return `${entry.container} ${pairKey(entry)}`;
}

/** The last address of a name that could not be allowed for a container. */
export interface RefusedName extends LearnedName {
  /** The limit that was reached. */
  reason: string;
}

type Options = Pick<LearnedNamesOptions, 'log' | 'now' | 'running'>;

/** DNS names of rules whose new addresses could not be allowed, for the status and for traces. */
export class RefusedNames {
  readonly #options: Options;
  /** The refusals by container and name, the latest last. */
  readonly #names = new Map<string, RefusedName>();
  #loggedAt = -Infinity;

  constructor(options: Options) {
    this.#options = options;
  }

  list(): RefusedName[] {
    if (this.#names.size === 0) return [];
    const [now, running] = [this.#options.now(), this.#options.running()];
    return [...this.#names.values()].filter(
      ({ container, expires }) => running.has(container) && expires > now,
    );
  }

  /** Notes a refusal. It logs once a minute at most, because containers can cause thousands. */
  add(refused: RefusedName): void {
    const { container, name, reason } = refused;
    const { log, now } = this.#options;
    this.delete(container, name);
    this.#names.set(`${container} ${name}`, refused);
    if (this.#names.size > MAX_NAMES) this.#names.delete(this.#names.keys().next().value!);
    if (now() - this.#loggedAt < 60_000) return;
    this.#loggedAt = now();
    log.warn('cannot allow the addresses of a name', { container, name, reason });
  }

  delete(container: string, name: string): void {
    this.#names.delete(`${container} ${name}`);
  }
}

/** A file with one JSON object per line. New addresses are appended, because there may be hundreds per second. */
export class LearnedNamesFile {
  readonly #path: string;
  /** The number of lines in the file, including those that later lines replace. */
  #lines = 0;
  #unwritten = '';

  constructor(path: string) {
    this.#path = path;
  }

  get lines(): number {
    return this.#lines;
  }

  /** Returns the entries without those that were not written completely. */
  read(): LearnedName[] {
    let text = '';
    try {
      text = readFileSync(this.#path, 'utf8');
    } catch {
      return []; // No name has been resolved yet.
    }
    return text.split('\n').flatMap(parseLine);
  }

  append(entries: readonly LearnedName[]): void {
    this.#unwritten += entries.map(formatLine).join('');
    this.#lines += entries.length;
  }

  /** Writes what `append` has collected. */
  flush(): void {
    if (this.#unwritten !== '') appendFileSync(this.#path, this.#unwritten);
    this.#unwritten = '';
  }

  replace(entries: readonly LearnedName[]): void {
    replaceFile(this.#path, entries.map(formatLine).join(''), 0o600);
    [this.#lines, this.#unwritten] = [entries.length, ''];
  }
}

function parseLine(line: string): LearnedName[] {
  try {
    return [JSON.parse(line) as LearnedName];
  } catch {
    return [];
  }
}

function formatLine(entry: LearnedName): string {
  return `${JSON.stringify(entry)}\n`;
}
