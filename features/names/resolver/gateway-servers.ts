/**
 * Provides DNS to containers that Docker does not run, such as those of Podman or of a CNI runtime. Only Docker has a DNS
 * server inside each container, so these containers send their queries to their network's gateway address.
 *
 * The datapath redirects those queries to the resolver, so the host needs no open port. This file keeps one `ContainerDns`
 * for each pair of container address and gateway. That object answers the names of containers and services. It forwards the
 * other queries that the container's rules allow to the servers that the agent has found (gateways.ts).
 */
import { connect } from 'node:net';
import { pairText } from '../../../base/core/index.ts';
import { ContainerDns } from '../proxy/container.ts';
import { endsBetween, UNRESTRICTED } from '../proxy/name-rules.ts';
import type { ClientRules } from './client-rules.ts';
import { DNS_PORT, type ServerParts } from './server-parts.ts';

export class GatewayServers {
  readonly #parts: ServerParts;
  /** The servers, by "CLIENT GATEWAY". */
  readonly #servers = new Map<string, { address: string; rules: ClientRules; dns: ContainerDns }>();

  constructor(parts: ServerParts) {
    this.#parts = parts;
  }

  /** Returns the object that answers a query from the address `client` to `server`; undefined unless that is its gateway. */
  of(client: string, server: string): ContainerDns | undefined {
    const rules = this.#parts.clients.at(client);
    if (rules?.client.gateways.has(server) !== true) return undefined;
    const key = pairText(client, server);
    if (!this.#servers.has(key))
      this.#servers.set(key, { address: client, rules, dns: this.#open(rules, client, server) });
    return this.#servers.get(key)?.dns;
  }

  /** Closes the servers of the containers that have ended. */
  closeEnded(): void {
    for (const [key, { address, rules, dns }] of this.#servers) {
      if (this.#parts.clients.at(address) === rules) continue;
      dns.close();
      this.#servers.delete(key);
    }
  }

  #open(own: ClientRules, address: string, gateway: string): ContainerDns {
    const { blocked, clients, namesOf, report } = this.#parts;
    const ends = endsBetween(address, { address: gateway, port: DNS_PORT });
    return new ContainerDns({
      port: DNS_PORT,
      resolve: namesOf(() => own.client),
      localRules: (protocol) => own.local(gateway, protocol),
      routesOf: (protocol) =>
        (own.client.gateways.get(gateway) ?? []).map((server) => ({
          server,
          rules: own.client.allowsDns ? UNRESTRICTED : clients.forwarded(address, server, protocol),
        })),
      refuseBlocked: (query, from, isLocal) => blocked.refuse(query, ends(from), isLocal),
      filterBlocked: (response, from) => blocked.filter(response, ends(from)),
      connect: (host) => connect({ host, port: DNS_PORT }),
      onResponse: (response, from) => report(response, ends(from)),
    });
  }
}
