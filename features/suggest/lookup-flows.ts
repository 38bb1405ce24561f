/**
 * Records which DNS names each container looks up, and with which server. `weir policy suggest` needs that: once a
 * container's rules list a name, the container can resolve only the listed names, and only with its configured servers.
 * With these records, a suggestion can keep the lookups that work today, or warn about them.
 *
 * The input is the flows, of which only successful DNS answers count. The lookups are kept apart from the history (looked-up.ts). A
 * name that leads to this host or to a container also goes into the history of connections, because no connection would
 * show that name.
 */
import { type api, pairText } from '../../base/core/index.ts';
import { DOCKER_DNS } from '../../network/datapath/index.ts';
import { type Named, namedBy, type SeenConnection } from '../../observe/index.ts';
import { LookedUp, type Lookup } from './looked-up.ts';
import { answerEntry, isOutsideAnswer } from './lookups.ts';
import { serviceId } from './peers.ts';

const MOST_CLIENTS = 4_096;

export interface LookupSources {
  /** Whether an address is that of a container or a service. */
  isContainer: (address: string) => boolean;
  isHost: (address: string) => boolean;
  /** Returns the DNS servers of the container with an address; none if they are unknown. */
  serversOf: (address: string) => readonly string[];
  /** Adds an entry to the history. */
  store: (entry: SeenConnection) => void;
}

interface Client {
  labels: readonly string[];
  named: Named;
  id: string;
  servers: readonly string[];
}

type DnsFlow = Pick<api.Flow, 'dns' | 'source' | 'destination'>;

/** Returns the record of an answer from a DNS server that is not configured for the client. */
function foreignEntry(
  client: Named,
  server: string,
  { addresses }: api.FlowDns,
  lastSeen: number,
): SeenConnection {
  const peer = server.includes(':') ? `[${server}]` : server;
  return {
    ...answerEntry(client, lastSeen),
    peer,
    foreignAnswer: addresses.length > 0 ? 'addresses' : 'other',
  };
}

function lookupOf(client: string, { query, type }: api.FlowDns, lastSeen: number): Lookup {
  return { client, text: query, lastSeen, ...(type === 'MX' && { isMail: true }) };
}

export class LookupFlows {
  readonly lookedUp = new LookedUp();
  readonly #sources: LookupSources;
  /** Caches the clients by name and address, because finding the DNS servers of a container reads files. */
  readonly #clients = new Map<string, Client>();

  constructor(sources: LookupSources) {
    this.#sources = sources;
  }

  add({ dns, source, destination }: DnsFlow, lastSeen: number): void {
    if (dns?.rcode !== 0 || !source.containerName) return;
    const { isContainer, isHost, store } = this.#sources;
    const { named, id: client, servers } = this.#clientOf(source.containerName, source);
    if (this.#isForeign(destination.ip, servers)) {
      this.lookedUp.add({ client, text: destination.ip, isServer: true, lastSeen });
      if (!isContainer(destination.ip)) store(foreignEntry(named, destination.ip, dns, lastSeen));
    }
    // Docker and weir answer for the names of containers whatever the rules are, but a server in a container does not.
    const isOfContainer = Boolean(destination.containerName) && dns.addresses.length > 0;
    if (!isOfContainer && !isOutsideAnswer(dns, isContainer)) return;
    if (!this.lookedUp.add(lookupOf(client, dns, lastSeen))) return;
    const isLocal = dns.addresses.some((address) => isHost(address) || isContainer(address));
    const entry = isLocal ? this.lookedUp.localEntry(named, dns.query, lastSeen) : undefined;
    if (entry !== undefined) store(entry);
  }

  /** Whether a query has gone to a DNS server that is not configured for its container. */
  isToForeignServer({ source, destination }: DnsFlow): boolean {
    return this.#isForeign(destination.ip, this.#clientOf(source.containerName ?? '', source).servers);
  }

  /** Whether a DNS server is neither configured for the container (`configured`), nor Docker's, nor on this host. */
  #isForeign(server: string, configured: readonly string[]): boolean {
    // The flow of a query to a published port has the container behind it.
    if (this.#sources.isContainer(server) && configured.some(this.#sources.isHost)) return false;
    return (
      !/^(127\.|::1$)/.test(server) &&
      configured.length > 0 &&
      server !== DOCKER_DNS &&
      !configured.includes(server) &&
      !this.#sources.isHost(server)
    );
  }

  #clientOf(name: string, { ip, labels }: DnsFlow['source']): Client {
    const key = pairText(name, ip);
    const known = this.#clients.get(key);
    if (known?.labels === labels) return known;
    if (this.#clients.size >= MOST_CLIENTS) this.#clients.clear();
    const named = namedBy(name, labels);
    const client = { labels, named, id: serviceId(named), servers: this.#sources.serversOf(ip) };
    this.#clients.set(key, client);
    return client;
  }
}
