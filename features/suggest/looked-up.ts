/**
 * Remembers the DNS names that containers have looked up, so that the rules which `weir policy suggest` proposes from
 * recorded connections do not break lookups that work today. A "client" is a container or its service.
 *
 * Once a container's rules list a name, it can resolve only the listed names. Its connections reveal most of the names
 * that it needs, but not all. A connection to `shop.example.com:443` goes to a container if that name leads to a
 * published port of this host. And a mail server queries MX records of names that it never connects to. Both
 * kinds get an entry for the lookup alone.
 */
import { setLatest, UDP } from '../../base/core/index.ts';
import type { Named, SeenConnection } from '../../observe/index.ts';
import { isPeerName } from '../../policy/index.ts';
import { DNS_PORT } from './lookups.ts';
import { serviceId } from './peers.ts';

/** The most names that are kept for each container or service. A client chooses them, so they need a limit. */
const MOST_NAMES = 500;
const MOST_CLIENTS = 200;
/** The most names for each client that lead to this host or to containers. They use the history's room for connections. */
const MOST_LOCAL = 32;
/** A name that is looked up again within this time changes nothing. */
const REPEAT_MS = 1_000;

/** A successful DNS lookup. */
export interface Lookup {
  /** The `serviceId` of the client. */
  client: string;
  /** The queried name or, with `isServer`, the address of a DNS server that is not configured for the client. */
  text: string;
  isServer?: true;
  /** Set if the client has asked for the name's mail servers. */
  isMail?: true;
  lastSeen: number;
}

interface OfClient {
  lookups: Map<string, Lookup>;
  /** The names that lead to this host or to containers, for `MOST_LOCAL`. */
  local: Set<string>;
}

export class LookedUp {
  /** The lookups by client, starting with the client that has been idle the longest. */
  readonly #clients = new Map<string, OfClient>();
  #latest: OfClient | undefined;
  /** Counts the lookups that were recorded. */
  changes = 0;

  /** Records a lookup. Returns false if it repeats a recent one. */
  add(lookup: Lookup): boolean {
    const ofClient = this.#clients.get(lookup.client) ?? { lookups: new Map(), local: new Set() };
    const former = ofClient.lookups.get(lookup.text);
    const isMail = lookup.isMail ?? former?.isMail;
    if (Math.abs(lookup.lastSeen - (former?.lastSeen ?? 0)) < REPEAT_MS && isMail === former?.isMail)
      return false;
    this.changes++;
    // Skip the move to the end if possible: it makes a small map allocate a new table, which only a full collection frees.
    if (ofClient !== this.#latest) setLatest(this.#clients, lookup.client, ofClient, MOST_CLIENTS);
    this.#latest = ofClient;
    setLatest(ofClient.lookups, lookup.text, isMail ? { ...lookup, isMail } : lookup, MOST_NAMES);
    return true;
  }

  /** Returns the history's entry for a name that leads to this host or to containers, unless the client has too many. */
  localEntry(client: Named, name: string, lastSeen: number): SeenConnection | undefined {
    const local = this.#clients.get(serviceId(client))?.local;
    if (local === undefined || (local.size >= MOST_LOCAL && !local.has(name)) || !isPeerName(name))
      return undefined;
    local.add(name);
    const query = { direction: 'egress', protocol: UDP, port: DNS_PORT } as const;
    return { ...client, ...query, peer: name, isLookup: true, lastSeen };
  }

  since(time: number): Lookup[] {
    const all = [...this.#clients.values()].flatMap(({ lookups }) => [...lookups.values()]);
    return all.filter(({ lastSeen }) => lastSeen >= time);
  }
}
