/**
 * Translates sites and origins into maps and certificates.
 *
 * The ID of a site's rules follows from their content. So a new name changes no rules, and a name can never lead to the
 * rules or secrets of another site while the maps change one after the other.
 */
import { type Denials, hasRequest, selectsName } from '../../../policy/index.ts';
import { isTerminatingSlot, type Origin, type Site, type SiteName, type Slot } from '../engine.ts';
import { linesOfSides, type SlotLines } from './maps.ts';
import { authorityFile, keyPairFile, pemDigest, type PemFile } from './pem.ts';
import {
  DENIED,
  drainingLines,
  nameLines,
  NAMES_MAP,
  NO_SITE,
  ORIGINS_MAP,
  patternLine,
  PATTERNS_MAP,
  PLAIN,
  REFUSED,
  RULE_MAPS,
  unopenedLines,
} from './site-maps.ts';
import { listName, type OriginFiles, type TlsNeeds } from './tls-setup.ts';

const SERVER_NAME = /^[a-z\d_-]+(\.[a-z\d_-]+)*$/;

export interface SitePlan extends TlsNeeds {
  maps: Map<string, string[]>;
  /** Lists of certificates by server name. A name with several certificates is in several lists. */
  lists: Map<string, PemFile>[];
  /** The same for the second listeners, by slot. They stay while it uses the hop, for the handshakes under way. */
  slotLists: Map<number, Map<string, PemFile>>;
  problems: string[];
}

interface Rules {
  map: string;
  lines: SlotLines;
}

/** What the sites of a slot have so far: patterns, and names with their addresses. */
interface Earlier {
  patterns: string[];
  names: Map<string, string[]>;
}

interface Memos {
  names: Memo<string[]>;
  rules: Memo<Rules>;
  keyPairs: Memo<Map<string, PemFile | undefined>>;
  authorities: Memo<PemFile | undefined>;
}

export class SitePlanner {
  readonly #memos: Memos = {
    names: new Memo(),
    rules: new Memo(),
    keyPairs: new Memo(),
    authorities: new Memo(),
  };

  /** Returns the maps and certificates for these slots. What cannot be used is refused, and is among the problems. */
  plan(slots: readonly Slot[], roots: string): SitePlan {
    for (const memo of Object.values(this.#memos) as Memo<unknown>[]) memo.nextRound();
    const round = new Round(this.#memos, roots);
    for (const slot of slots.toSorted((a, b) => a.number - b.number)) round.add(slot);
    return round.finish();
  }
}

class Round {
  readonly #memos: Memos;
  readonly #roots: PemFile | undefined;
  readonly #rules = new Set<Rules>();
  readonly #lines = { names: [] as string[], patterns: [] as string[], origins: [] as string[] };
  readonly #lists: SitePlan['lists'] = [];
  readonly #slotLists: SitePlan['slotLists'] = new Map();
  readonly #certificates = new Map<string, PemFile>();
  readonly #origins = new Map<string, OriginFiles>();
  readonly #problems = new Set<string>();

  constructor(memos: Memos, roots: string) {
    this.#memos = memos;
    this.#roots = this.#authority(roots);
  }

  add(slot: Slot): void {
    const { number, kind, origin } = slot;
    if (kind === 'http' && origin !== undefined)
      this.#lines.origins.push(`${number} ${this.#origin(origin, 'a rule on HTTP') ?? REFUSED}`);
    if (kind === 'tls') this.#addTls(slot);
  }

  #addTls({ number, sites = [], opened = [], draining, unopenedAt, ...slot }: Slot): void {
    this.#addDenied(number, slot.egress?.filter.denied);
    const earlier: Earlier = { patterns: [], names: new Map() };
    for (const site of sites) {
      const target = this.#target(site);
      for (const name of site.names) this.#addName(number, name, target, earlier);
    }
    this.#addDraining(number, draining);
    for (const line of unopenedAt ? unopenedLines(number, unopenedAt) : []) this.#lines.names.push(line);

    for (const pattern of opened) this.#lines.patterns.push(patternLine(number, pattern, REFUSED));
  }

  finish(): SitePlan {
    const maps = new Map(RULE_MAPS.map((name): [string, string[]] => [name, []]));
    const rules = [...this.#rules].toSorted((a, b) => (a.lines.id < b.lines.id ? -1 : 1));
    for (const part of ['matches', 'defaults'] as const)
      for (const { map, lines } of rules) maps.get(map)?.push(...lines[part]);
    const { names, patterns, origins } = this.#lines;
    return {
      maps: maps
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

  /** Returns the value for the site without its listener, or undefined if the site is refused. */
  #target(site: Site): string | undefined {
    const [first] = site.names;
    if (first === undefined) return undefined;
    if (site.origin === undefined && site.headers.length > 0)
      return this.#refuse(first.name, 'a secret needs TLS to the server');
    const origin = site.origin === undefined ? PLAIN : this.#origin(site.origin, first.name);
    if (origin === undefined) return undefined;
    const json = JSON.stringify([site.egress, site.ingress, site.headers]);
    const rules = this.#memos.rules.get(json, () => siteRules(site, pemDigest(json)));
    this.#rules.add(rules);
    return `${rules.map}/${rules.lines.id}/${origin}`;
  }

  #addName(slot: number, siteName: SiteName, target: string | undefined, { patterns, names }: Earlier): void {
    const { name, addresses } = siteName;
    const isHidden = (): boolean => patterns.some((each) => each === '' || selectsName(each, name));
    if (addresses !== undefined && (!SERVER_NAME.test(name) || isHidden())) return;
    const listener = target && this.#listener(slot, siteName);
    const value = listener === undefined ? REFUSED : `${target}/${listener}`;
    if (addresses === undefined) {
      patterns.push(name);
      this.#lines.patterns.push(patternLine(slot, name, value));
      return;
    }
    const taken = names.get(name) ?? [];
    const free = taken.length === 0 ? addresses : addresses.filter((address) => !taken.includes(address));
    names.set(name, taken.concat(free));
    const key = [slot, name, value, ...free].join(' ');
    this.#lines.names.push(...this.#memos.names.get(key, () => nameLines(slot, name, free, value)));
  }

  #addDenied(slot: number, denied: Denials = []): void {
    for (const { match } of denied)
      if (!hasRequest(match)) this.#lines.patterns.push(patternLine(slot, match.name, DENIED));
  }

  #addDraining(slot: number, draining: Slot['draining'] = []): void {
    for (const { name, addresses } of draining) {
      const target = this.#target({ names: [{ name, certificate: '' }], headers: [], origin: {} });
      if (target !== undefined && SERVER_NAME.test(name))
        this.#lines.names.push(...drainingLines(slot, name, addresses, target));
    }
  }

  /**
   * Returns the listener for a name. A list finds a certificate by the exact name, so that of a pattern has a listener
   * for itself.
   */
  #listener(slot: number, { name, addresses, certificate }: SiteName): string | undefined {
    const file = this.#keyPair(certificate, addresses === undefined ? '' : name);
    if (file === undefined) return this.#refuse(name, 'its certificate or key is not valid, or too weak');
    if (addresses === undefined) return this.#certificates.set(file.name, file) && file.name;
    if (isTerminatingSlot(slot))
      this.#slotLists.set(slot, (this.#slotLists.get(slot) ?? new Map<string, PemFile>()).set(name, file));
    const found = this.#lists.findIndex((list) => (list.get(name) ?? file).name === file.name);
    const at = found < 0 ? this.#lists.push(new Map()) - 1 : found;
    this.#lists[at]?.set(name, file);
    return listName(at);
  }

  #origin(origin: Origin, user: string): string | undefined {
    const authority = origin.authority === undefined ? this.#roots : this.#authority(origin.authority);
    if (authority === undefined) return this.#refuse(user, 'there is no authority to verify the server with');
    const client = origin.client === undefined ? undefined : this.#keyPair(origin.client, '');
    if (client === undefined && origin.client !== undefined)
      return this.#refuse(user, 'its client certificate or key is not valid, or too weak');
    const files = originFiles(authority, client);
    this.#origins.set(files.name, files);
    return files.name;
  }

  #keyPair(pem: string, use: string): PemFile | undefined {
    const uses = this.#memos.keyPairs.get(pem, () => new Map());
    if (!uses.has(use)) uses.set(use, keyPairFile(pem, use));
    return uses.get(use);
  }

  #authority(pem: string): PemFile | undefined {
    return this.#memos.authorities.get(pem, () => authorityFile(pem));
  }

  #refuse(name: string, reason: string): undefined {
    this.#problems.add(`the HTTP proxy refuses connections for ${name || 'any name'}: ${reason}`);
  }
}

function siteRules(site: Site, id: string): Rules {
  const map = RULE_MAPS[Number.parseInt(id.slice(0, 4), 16) % RULE_MAPS.length] ?? '';
  return { map, lines: linesOfSides(id, site) };
}

function originFiles(authority: PemFile, client?: PemFile): OriginFiles {
  const name = pemDigest(authority.name + (client?.name ?? ''));
  return { name, authority, ...(client !== undefined && { client }) };
}

/** Keeps results for as long as each round asks for them. */
export class Memo<Value> {
  readonly #entries = new Map<string, { value: Value; round: number }>();
  #round = 0;

  get(key: string, make: () => Value): Value {
    const entry = this.#entries.get(key) ?? { value: make(), round: -1 };
    if (entry.round < 0) this.#entries.set(key, entry);
    entry.round = this.#round;
    return entry.value;
  }

  nextRound(): void {
    for (const [key, { round }] of this.#entries) if (round < this.#round) this.#entries.delete(key);
    this.#round++;
  }
}
