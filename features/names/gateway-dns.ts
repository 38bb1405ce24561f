/**
 * Provides DNS to containers that Docker does not run, such as those of Podman or of a CNI runtime. Only Docker has a
 * DNS server inside each container, so these containers send their queries to their network's gateway address.
 *
 * weir's eBPF programs redirect those queries to the agent, so the host needs no open port. This file keeps one
 * `ContainerDns` for each pair of container address and gateway. That object answers the names of containers and
 * services. It forwards the other queries that the container's rules allow to the upstream servers: those in the host's
 * resolv.conf, which may have loopback addresses.
 *
 * `client` is a container's address.
 */
import { connect } from 'node:net';
import { monotonicClock, nameserversIn, pairText, readHostFile, RESOLV_CONF } from '../../base/core/index.ts';
import type { Endpoint } from '../../network/datapath/index.ts';
import type { BlockedNames } from './blocked-names.ts';
import type { NamesOptions } from './options.ts';
import { ContainerDns, type Route } from './proxy/container.ts';
import { endsBetween, UNRESTRICTED } from './proxy/name-rules.ts';
import type { DnsRules } from './rules/dns-rules.ts';
import type { SeenQueries } from './seen/seen-queries.ts';

const PORT = 53;
/** The server that the C library uses if resolv.conf has none. */
const DEFAULT_SERVER = '127.0.0.1';
/** How long the host's resolv.conf is cached. */
const MAX_AGE_MS = 1000;

interface GatewayDnsOptions extends Pick<NamesOptions, 'datapath' | 'nameMap' | 'networks' | 'runtime'> {
  dnsRules: Pick<DnsRules, 'ofForwarded'>;
  blockedNames: Pick<BlockedNames, 'filter' | 'refuse'>;
  seen: Pick<SeenQueries, 'report'>;
}

interface Served {
  endpoint: Endpoint;
  dns: ContainerDns;
  /** The upstream servers that get the container's queries, and when they were read. */
  upstream?: { servers: string[]; readAt: number };
}

export class GatewayDns {
  readonly #options: GatewayDnsOptions;
  /** The served containers, by "CLIENT GATEWAY". */
  readonly #served = new Map<string, Served>();

  constructor(options: GatewayDnsOptions) {
    this.#options = options;
  }

  /**
   * Returns the object that answers a query from `client` to the address `server`, and creates it at the first query.
   * Returns undefined unless `server` is a gateway of a container that this file serves.
   */
  of(client: string, server: string): ContainerDns | undefined {
    return this.#findOrOpen(client, server)?.dns;
  }

  /**
   * Returns the upstream servers for a query from `client` to the address `server`, in the order in which to try them.
   * Returns none unless `server` is the client's gateway.
   */
  serversOf(client: string, server: string): readonly string[] {
    const served = this.#findOrOpen(client, server);
    const owner = served?.endpoint.owner;
    // With `noWorld`, the container is only on internal networks, whose queries are not forwarded.
    if (served === undefined || owner === undefined || owner.noWorld) return [];
    const now = monotonicClock.now();
    if (served.upstream === undefined || now - served.upstream.readAt > MAX_AGE_MS) {
      // With `--dns GATEWAY`, the user may mean a real server that the host runs at this address.
      const atGateway = this.#options.runtime.dnsServersOf(owner.containerId).includes(server)
        ? [server]
        : [];
      const ofHost = nameserversIn(readHostFile(RESOLV_CONF));
      served.upstream = {
        servers: [...atGateway, ...(ofHost.length > 0 ? ofHost : [DEFAULT_SERVER])],
        readAt: now,
      };
    }
    return served.upstream.servers;
  }

  close(): void {
    for (const { dns } of this.#served.values()) dns.close();
    this.#served.clear();
  }

  #findOrOpen(client: string, server: string): Served | undefined {
    const key = pairText(client, server);
    const known = this.#served.get(key);
    if (known !== undefined && this.#exists(known)) return known;
    const endpoint = this.#findEndpoint(client, server);
    if (endpoint === undefined) return undefined;
    this.#closeEnded();
    const served = { endpoint, dns: this.#open(endpoint, client, server) };
    this.#served.set(key, served);
    return served;
  }

  #exists({ endpoint }: Served): boolean {
    return this.#options.datapath.endpoints.get(endpoint.key) === endpoint;
  }

  #closeEnded(): void {
    for (const [key, served] of this.#served) {
      if (this.#exists(served)) continue;
      served.dns.close();
      this.#served.delete(key);
    }
  }

  /**
   * Returns the client's endpoint if `server` is a gateway of its container. A container on several networks may send
   * to the gateway of one from its address on another. Kubernetes pods are left out, because they use the DNS server of
   * their Kubernetes cluster.
   */
  #findEndpoint(client: string, server: string): Endpoint | undefined {
    const { datapath, networks } = this.#options;
    if (!networks.list().some(({ gateway4, gateway6 }) => server === gateway4 || server === gateway6))
      return undefined;
    const withoutResolver = datapath.endpoints
      .list()
      .filter(({ owner }) => owner?.lacksResolver === true && owner.isPod !== true);
    const endpoint = withoutResolver.find(({ addresses }) => addresses.includes(client));
    const ofSameContainer = withoutResolver.filter(
      ({ owner }) => owner?.containerId === endpoint?.owner?.containerId,
    );
    return ofSameContainer.some(({ gateways }) => gateways.includes(server)) ? endpoint : undefined;
  }

  #open(endpoint: Endpoint, client: string, gateway: string): ContainerDns {
    const { blockedNames, dnsRules, nameMap, seen } = this.#options;
    const ends = endsBetween(client, { address: gateway, port: PORT });
    return new ContainerDns({
      port: PORT,
      resolve: (name) => nameMap.resolve(name, endpoint.owner?.groups ?? []),
      localRules: (protocol) => dnsRules.ofForwarded(client, gateway, protocol),
      routesOf: (protocol) => this.#dnsRoutes(endpoint, { client, gateway, protocol }),
      refuseBlocked: (query, from, isLocal) => blockedNames.refuse(query, ends(from), isLocal),
      filterBlocked: (response, from) => blockedNames.filter(response, ends(from)),
      connect: (host) => connect({ host, port: PORT }),
      onResponse: (response, from) => seen.report(response, ends(from)),
    });
  }

  /**
   * Returns the upstream servers for a query, each with the container's rules for that server. A container that may
   * resolve any name is not restricted.
   */
  #dnsRoutes({ owner }: Endpoint, query: { client: string; gateway: string; protocol: number }): Route[] {
    const { datapath, dnsRules } = this.#options;
    const mayResolveAll = owner !== undefined && datapath.enforcement.allowsDns(owner.identity);
    return this.serversOf(query.client, query.gateway).flatMap((server) => {
      const rules = mayResolveAll ? UNRESTRICTED : dnsRules.ofForwarded(query.client, server, query.protocol);
      return rules === undefined ? [] : { server, rules };
    });
  }
}
