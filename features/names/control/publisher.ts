/**
 * Keeps the resolver's items about containers and their rules up to date, and decides whether the host needs a resolver.
 *
 * If one container needs it, the resolver gets all, because the datapath then redirects every query over TCP to it. A change
 * of the rules describes all containers again, and any other change only those that it concerns.
 */
import { statSync } from 'node:fs';
import { isDeepStrictEqual } from 'node:util';
import { BEHIND_STUB, monotonicClock, RESOLV_CONF } from '../../../base/core/index.ts';
import type { Endpoint, Owner, RequestRedirect } from '../../../network/datapath/index.ts';
import type { NamedPeers } from '../../../policy/index.ts';
import type { BlockedNames } from '../blocked/blocked-names.ts';
import type { NamesOptions } from '../options.ts';
import { type Client, pathKey, type QueryPath } from '../resolver/protocol.ts';
import { type DnsServer, serversAt } from '../rules/dns-server.ts';
import type { ProxiedNames } from '../rules/proxied-names.ts';
import { describeClient, type DescriptionParts, describeSubject, selectorsOf } from './descriptions.ts';
import type { ResolverLink } from './link.ts';
import { holdNamespace, namespaceKey } from './namespaces.ts';

/** The time between two checks of what changes without an event, such as the host's resolv.conf. */
const CHECK_MS = 1000;
/** Docker stores the servers and creates the namespace of a container within this time after its endpoint. */
const STARTING_MS = 5000;
/** The resolver stays for this time after the last container that needs it, because another often follows. */
const IDLE_MS = 30_000;
/** The number of servers, beside its own, for which a container gets rules. The oldest are dropped. */
const MAX_ASKED = 64;

interface Options
  extends
    Pick<DescriptionParts, 'datapath' | 'dnsRules' | 'files' | 'hostServersOf' | 'runtime'>,
    Pick<NamesOptions, 'endpoints' | 'nameMap'> {
  link: Pick<ResolverLink, 'items' | 'want'>;
  blockedNames: BlockedNames;
  proxiedNames: ProxiedNames | undefined;
  redirect: Pick<RequestRedirect, 'loading'>;
  /** Sets the items with the sockets for redirected queries. */
  holdSockets: () => void;
  /** Has `update` called soon. */
  wake: () => void;
}

interface Published {
  client: Client;
  changedAt: number;
}

export class Publisher {
  readonly #options: Options;
  readonly #parts: DescriptionParts;
  /** The containers whose queries to Docker's server the resolver takes. */
  readonly served = new Set<unknown>();
  readonly #needing = new Set<Endpoint>();
  #neededAt: number;
  readonly #published = new Map<Endpoint, Published>();
  /** The endpoints that have changed, and those that only need to be described again. */
  readonly #changed = new Set<Endpoint>();
  readonly #due = new Set<Endpoint>();
  #isAllDue = true;
  #isOn = false;
  readonly #asked = new WeakMap<Endpoint, Map<string, QueryPath>>();
  /** The receivers behind each server address, as the descriptions have assumed them. */
  readonly #servers = new Map<string, { server: string; protocol: number; found: readonly DnsServer[] }>();
  #checked = { at: -Infinity, settings: '' };
  /** The named peers whose L7 rules the proxy has. */
  readonly #loaded = new WeakSet<NamedPeers>();

  /** `isRunning` says whether a resolver of an earlier agent runs. */
  constructor(options: Options, isRunning: boolean) {
    this.#options = options;
    this.#neededAt = isRunning ? monotonicClock.now() : -Infinity;
    this.#parts = {
      ...options,
      items: options.link.items,
      isProxied: options.proxiedNames !== undefined,
      serversAt: (server, protocol) => this.#serversAt(server, protocol),
    };
  }

  /** Makes the next update describe all containers. */
  noteChange(): void {
    this.#isAllDue = true;
  }

  /** Makes the next update describe an endpoint that was added, changed or removed. */
  noteEndpoint(endpoint: Endpoint): void {
    this.#changed.add(endpoint);
  }

  /** Describes endpoints again now, also with their rules on a path. */
  refresh(endpoints: readonly Endpoint[], path?: QueryPath): void {
    for (const endpoint of endpoints) {
      const asked = this.#asked.get(endpoint) ?? new Map<string, QueryPath>();
      if (path !== undefined) this.#asked.set(endpoint, asked.set(pathKey(path), path));
      if (asked.size > MAX_ASKED) asked.delete(asked.keys().next().value!);
      this.#due.add(endpoint);
    }
    this.update();
  }

  /** Sends what has changed. Returns the time until it should be called again, if at all. */
  update(): number | undefined {
    const { datapath, link } = this.#options;
    const [now, wasOn] = [monotonicClock.now(), this.#isOn];
    this.#isOn = this.#isNeeded(now);
    link.want(this.#isOn);
    if (!this.#isOn) {
      for (const each of [this.#published, this.#changed, this.#due]) each.clear();
      this.#isAllDue = false;
      return undefined;
    }
    this.#check(now);
    if (!wasOn) this.#options.wake();
    const isAll = this.#isAllDue || !wasOn;
    if (isAll) this.#servers.clear();
    this.#publishHost(isAll);
    const due = new Set([...this.#changed, ...this.#due, ...(isAll ? datapath.endpoints.list() : [])]);
    const subjects = new Set<number>();
    let mayLeaveUnused = isAll;
    for (const endpoint of due) mayLeaveUnused = this.#publish(endpoint, subjects, now) || mayLeaveUnused;
    if (mayLeaveUnused) this.#deleteUnused();
    this.#options.holdSockets();
    for (const each of [this.#changed, this.#due]) each.clear();
    this.#isAllDue = false;
    return CHECK_MS;
  }

  #exists(endpoint: Endpoint): boolean {
    return this.#options.datapath.endpoints.get(endpoint.key) === endpoint;
  }

  #isNeeded(now: number): boolean {
    const { blockedNames, datapath, nameMap } = this.#options;
    const needs = ({ identity, groups, isPod, lacksResolver }: Owner): boolean =>
      datapath.enforcement.hasNames(identity) ||
      nameMap.isUsedBy(groups) ||
      (isPod !== true && (lacksResolver === true || blockedNames.isActive));
    for (const endpoint of [...this.#changed, ...(this.#isAllDue ? datapath.endpoints.list() : [])]) {
      if (this.#exists(endpoint) && endpoint.owner !== undefined && needs(endpoint.owner))
        this.#needing.add(endpoint);
      else this.#needing.delete(endpoint);
    }
    if (this.#needing.size + this.served.size > 0) this.#neededAt = now;
    return now - this.#neededAt < IDLE_MS;
  }

  /** Finds the changes that have no event. */
  #check(now: number): void {
    const { datapath } = this.#options;
    const hasMoved = ({
      server,
      protocol,
      found,
    }: {
      server: string;
      protocol: number;
      found: unknown;
    }): boolean => !isDeepStrictEqual(found, serversAt(datapath, server, protocol));
    // A container that has just started may be the DNS server of others.
    const isDue = now - this.#checked.at > 0.9 * CHECK_MS;
    if (isDue || this.#changed.size > 0) this.#isAllDue ||= [...this.#servers.values()].some(hasMoved);
    const files = [RESOLV_CONF, BEHIND_STUB].map(
      (path) => statSync(path, { throwIfNoEntry: false })?.ctimeMs,
    );
    const settings = [datapath.audit, ...files].join();
    this.#isAllDue ||= settings !== this.#checked.settings;
    this.#checked = { at: isDue ? now : this.#checked.at, settings };
    for (const [endpoint, { changedAt, client }] of isDue ? this.#published : [])
      if (now - changedAt < STARTING_MS || this.#hasVanished(endpoint, client)) this.#due.add(endpoint);
  }

  /**
   * Whether another runtime has deleted a container's namespace without a word. The resolver must let go of it, because
   * weir notices such an end only when the kernel deletes the interface.
   */
  #hasVanished(endpoint: Endpoint, { namespace }: Client): boolean {
    const { lacksResolver = false, isPod = false } = endpoint.owner ?? {};
    return (
      (lacksResolver || isPod) &&
      namespace !== undefined &&
      namespace !== namespaceKey(this.#namespaceOf(endpoint) ?? '')
    );
  }

  #namespaceOf({ addresses: [address = ''] }: Endpoint): string | undefined {
    const sandbox = this.#options.endpoints.sandboxOf(address);
    return sandbox && this.#options.runtime.namespaceOf(sandbox);
  }

  #serversAt(server: string, protocol: number): readonly DnsServer[] {
    const key = `${protocol} ${server}`;
    const known = this.#servers.get(key) ?? {
      server,
      protocol,
      found: serversAt(this.#options.datapath, server, protocol),
    };
    return this.#servers.set(key, known).get(key)!.found;
  }

  #publishHost(withDomains: boolean): void {
    const { blockedNames, datapath, link, nameMap, proxiedNames } = this.#options;
    const { ipcache, endpoints } = datapath;
    // The addresses on weir's own networks are inside the cluster's ranges.
    const bridged = endpoints.list().flatMap(({ isBridged, addresses }) => (isBridged ? addresses : []));
    link.items.set('host', '', {
      inside: ipcache.inside,
      nameless: [...ipcache.sources.floating, ...bridged],
      addresses: ipcache.sources.host,
      hasMesh: nameMap.hasMesh,
      directDomains: proxiedNames?.directDomains ?? [],
    });
    if (!withDomains) return;
    for (const [list, { table }] of blockedNames.sets) link.items.set('domains', list, table);
    link.items.keep('domains', blockedNames.sets);
  }

  /** Sets or deletes the item of an endpoint. Returns whether it may have been the last to refer to other items. */
  #publish(endpoint: Endpoint, subjects: Set<number>, now: number): boolean {
    const { link } = this.#options;
    const [{ key, owner }, before] = [endpoint, this.#published.get(endpoint)];
    if (owner === undefined || !this.#exists(endpoint)) {
      if (this.#published.delete(endpoint)) link.items.delete('client', key);
      return before !== undefined;
    }
    if (!subjects.has(owner.identity)) this.#publishSubject(owner);
    subjects.add(owner.identity);
    const client = this.#describe(endpoint, owner);
    link.items.set('client', key, client);
    const changedAt = this.#changed.has(endpoint) ? now : (before?.changedAt ?? -Infinity);
    this.#published.set(endpoint, { client, changedAt });
    return (
      before !== undefined &&
      (before.client.identity !== client.identity || before.client.namespace !== client.namespace)
    );
  }

  #describe(endpoint: Endpoint, owner: Owner): Client {
    return {
      ...describeClient(this.#parts, { endpoint, owner }, this.#asked.get(endpoint)?.values() ?? []),
      namespace: holdNamespace(this.#options.link.items, this.#namespaceOf(endpoint)),
    };
  }

  #publishSubject(owner: Owner): void {
    const { datapath, link, redirect, wake } = this.#options;
    const peers = datapath.enforcement.named.subjects.get(owner.identity);
    if (peers !== undefined && redirect.loading === undefined) this.#loaded.add(peers);
    const isLoading = peers !== undefined && !this.#loaded.has(peers);
    if (isLoading)
      void redirect.loading?.then(() => {
        for (const endpoint of datapath.endpoints.withIdentity([owner.identity])) this.#due.add(endpoint);
        wake();
      });
    link.items.set('subject', String(owner.identity), { ...describeSubject(this.#parts, owner), isLoading });
  }

  #deleteUnused(): void {
    const { items } = this.#options.link;
    const clients = Array.from(this.#published.values(), ({ client }) => client);
    const subjects = new Set(clients.map(({ identity }) => String(identity)));
    const proxied = [...subjects].flatMap((key) => items.get('subject', key)?.proxied ?? []);
    items.keep('subject', subjects);
    items.keep('selectors', new Set([...clients.flatMap(selectorsOf), ...proxied]));
    items.keep('namespace', new Set(clients.flatMap(({ namespace }) => namespace ?? [])));
  }
}
