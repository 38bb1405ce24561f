/**
 * Serves the queries that the datapath redirects to the resolver's network namespace. There are four kinds:
 * - All queries of a container with "DNS rules": egress rules with DNS names, such as `weir.egress=example.com`.
 * - Queries over TCP, in which the datapath cannot answer the names of services and containers itself.
 * - Queries to a network's gateway, which is the DNS server of containers that Docker does not run.
 * - All other queries while a block list has domains.
 *
 * This file only connects the servers for UDP (proxy/datagrams.ts) and TCP (proxy/proxy.ts) with the rules. `client` is
 * always a container's address, and `server` the address to which it has sent the query.
 */
import { type Family, TCP, UDP } from '../../../base/core/index.ts';
import { closedFirst } from '../../../base/kernel/index.ts';
import { takeUnanswered, wrapDatagrams } from '../../../network/datapath/index.ts';
import { DatagramProxy } from '../proxy/datagrams.ts';
import { orIgnore } from '../proxy/name-rules.ts';
import { DnsProxy } from '../proxy/proxy.ts';
import { Relay } from '../proxy/relay.ts';
import { GatewayServers } from './gateway-servers.ts';
import { DNS_PORT, type ServerParts } from './server-parts.ts';

export class RedirectServer {
  readonly gateways: GatewayServers;
  readonly #parts: ServerParts;
  readonly #datagrams: DatagramProxy;
  readonly #connections: DnsProxy;

  constructor(parts: ServerParts) {
    const { blocked: blockedNames, clients, redirect, namesOf, report } = (this.#parts = parts);
    const gateways = (this.gateways = new GatewayServers(parts));
    const isBridged = (client: string): boolean => clients.at(client)?.client.isBridged === true;
    const pathOf = (client: string): string | undefined =>
      parts.namespaceOf(clients.at(client)?.client.namespace);
    const shared = {
      blockedNames,
      gatewayOf: (client: string, server: string) => gateways.of(client, server),
      onResponse: report,
    };
    this.#datagrams = new DatagramProxy({
      ...shared,
      port: DNS_PORT,
      listen: (server) => redirect.openDatagramsOf(server),
      open: (_server, client) => (isBridged(client) ? redirect.openAtPort(client) : undefined),
      serverOf: (client) => redirect.serverOf(client),
      // Without block lists, the datapath redirects a datagram only if the container has DNS rules, so they must be new.
      prepare: (client, server) =>
        clients.prepare(client, server, UDP, { expectsRules: !blockedNames.isActive }),
      rulesOf: (client, server) => clients.direct(client, server, UDP),
      relay: new Relay((client) => {
        const path = pathOf(client);
        return path === undefined ? undefined : redirect.openDirect(path, client);
      }),
    });
    this.#connections = new DnsProxy({
      ...shared,
      prepare: (client, server) => clients.prepare(client, server, TCP),
      rulesOf: (client, server) => clients.direct(client, server, TCP),
      resolverOf: (client) => namesOf(() => clients.at(client)?.client),
      connect: (client, server) => {
        const path = pathOf(client);
        return path === undefined ? undefined : redirect.connect(path, client, server);
      },
      connectAtPort: (client, server) =>
        isBridged(client) ? redirect.connectAtPort(client, server) : undefined,
      redirect: (client, isOn) => redirect.set(client, isOn),
    });
  }

  /** Serves the sockets of `DnsRedirect.openSockets`, and answers the queries that the previous process has left. */
  serve(family: Family, [listener = -1, ...datagrams]: number[]): void {
    const { blocked, clients, maps } = this.#parts;
    void this.#connections.listen({ fd: closedFirst(listener) });
    for (const fd of datagrams)
      this.#datagrams.serve(wrapDatagrams(fd, family === 4 ? '0.0.0.0' : '::').on('error', () => {}));
    // Endpoint 0 selects the queries to all servers other than Docker's.
    for (const { query, client, server } of takeUnanswered(maps, 0)) {
      const { hasNames, gateways } = clients.at(client.address)?.client ?? {};
      if (blocked.isActive || hasNames === true || gateways?.has(server) === true)
        orIgnore(() => this.#datagrams.handle(query, client, server));
    }
  }
}
