/**
 * Manages DNS in the network namespace of one container. Depending on what the container needs, weir only copies the
 * answers of Docker's server, or the agent takes over the queries over TCP, or all queries. Queries that could bypass
 * the container's rules are also kept from reaching Docker's server while the agent is not running.
 *
 * docker-dns.ts decides what each container needs. The "filters" are weir's BPF programs in its network namespace.
 */
import { connect } from 'node:net';
import { monotonicClock } from '../../base/core/index.ts';
import {
  DOCKER_DNS,
  type DockerResolvers,
  type Owner,
  type QueryShare,
} from '../../network/datapath/index.ts';
import { ContainerDns, type ContainerDnsOptions } from './proxy/container.ts';
import type { NamesOptions } from './options.ts';
import type { Replicas } from './replicas.ts';
import type { DnsRules } from './rules/dns-rules.ts';
import type { SeenQueries } from './seen/seen-queries.ts';

const PORT = 53;
/**
 * The time for which the agent keeps answering after a container's labels are known, so that the waiting queries get
 * answers.
 */
const HANDOVER_MS = 5000;

export interface ServingParts extends Pick<NamesOptions, 'datapath' | 'nameMap' | 'files'> {
  dnsRules: DnsRules;
  seen: SeenQueries;
  replicas: Pick<Replicas, 'of'>;
  resolvers: DockerResolvers;
}

export interface Client {
  /** The container's network namespace, as its runtime names it. */
  sandbox: string;
  address: string;
  endpointId: number;
  owner: Owner;
  /** Whether the agent may have to answer queries. Otherwise, weir only reads the answers of Docker's server. */
  needsAgent: boolean;
  /** Whether rules restrict the names that the container may resolve. */
  hasRules: boolean;
  /** Whether queries that no rule allows have to wait, because the container's labels are not known yet. */
  isWaiting: boolean;
  /** Whether the container is on a cluster-wide network that has names. */
  hasReplicas: boolean;
}

export class ServedContainer {
  /** The path of the network namespace. */
  readonly path: string;
  /** The servers that Docker queries from the host; undefined while Docker has stored no server at all. */
  servers: readonly string[] | undefined;
  readonly #parts: ServingParts;
  #client: Client;
  /** The agent's server for this container. Undefined if the container keeps Docker's server. */
  #dns: ContainerDns | undefined;
  /** The queries that the agent takes in place of Docker's server. */
  #share: QueryShare = 'none';
  /** The queries that the filters keep from Docker's server. Undefined until the filters are attached. */
  #guarded: QueryShare | undefined;
  #waitedAt = -Infinity;

  constructor(parts: ServingParts, path: string, client: Client) {
    this.#parts = parts;
    this.path = path;
    this.#client = client;
  }

  /** Whether queries had to wait for the container's labels within the last `HANDOVER_MS`. */
  get hasJustWaited(): boolean {
    return monotonicClock.now() - this.#waitedAt < HANDOVER_MS;
  }

  /** Whether Docker forwards queries through the container's own interface, where the datapath sees them. */
  get #isForwardedInside(): boolean {
    return this.servers?.length === 0 && !this.#client.owner.noWorld;
  }

  /** Applies a change of the client or of `servers`. The sockets stay open, so no query is lost. Throws KernelError. */
  update(client: Client): void {
    const { servers } = this;
    this.#client = client;
    const share = this.#wantedShare();
    // Docker would forward such queries from the host, past the rules, so none of them may reach its server.
    const isBypass = servers === undefined ? client.isWaiting : client.hasRules && servers.length > 0;
    this.#attach(isBypass ? 'all' : share === 'tcp' ? 'tcp' : 'none');
    if (client.isWaiting) this.#waitedAt = monotonicClock.now();
    if (share !== this.#share) this.#take(share);
    this.#dns?.resume();
  }

  close(): void {
    this.#dns?.close();
    this.#dns = undefined;
    this.#share = 'none';
  }

  #attach(guarded: QueryShare): void {
    if (guarded === this.#guarded) return;
    this.#parts.resolvers.attach(this.path, { endpointId: this.#client.endpointId, guarded });
    this.#guarded = guarded;
  }

  #wantedShare(): QueryShare {
    const { needsAgent, hasReplicas, owner } = this.#client;
    if (!needsAgent) return 'none';
    if (!this.#isForwardedInside || hasReplicas) return 'all';
    // Take over TCP. If the agent ends during a query, the client connects again, whereas Docker would give up.
    return this.#parts.datapath.enforcement.hasNames(owner.identity) ? 'tcp' : 'none';
  }

  /** Opens the agent's sockets for these queries, and answers those that arrived while no agent had a socket. */
  #take(share: QueryShare): void {
    const { resolvers } = this.#parts;
    this.close();
    if (share === 'none') return;
    const server = resolvers.takeConnections(this.path);
    try {
      this.#dns = this.#serve({
        server,
        datagrams: share === 'all' ? resolvers.takeDatagrams(this.path) : undefined,
      });
    } catch (error) {
      server.close();
      throw error;
    }
    this.#share = share;
    if (share !== 'all') return;
    for (const { query, client } of resolvers.takeUnanswered(this.#client.endpointId))
      this.#dns.receive(query, client);
  }

  #serve(sockets: NonNullable<ContainerDnsOptions['sockets']>): ContainerDns {
    const { datapath, nameMap, dnsRules, files, replicas, resolvers, seen } = this.#parts;
    const { endpoint } = datapath.object.maps;
    const [{ path }, { address }] = [this, this.#client];
    const groups = (): number[] => endpoint.get(address)?.groups ?? [];
    return new ContainerDns({
      sockets,
      isOfDocker: (name) => files.resolves(this.#client.owner.containerId, name),
      hasUnknownNames: () => !files.knowsAllNames(this.#client.owner.containerId),
      isWaiting: () => this.#client.isWaiting && !this.#isForwardedInside,
      isForwardedInside: () => this.#isForwardedInside,
      replicasOf: (name) => (this.#client.hasReplicas ? replicas.of(this.#client.owner, name) : undefined),
      resolve: (name) => nameMap.resolve(name, groups()),
      routesOf: (protocol) =>
        (this.#client.hasRules ? (this.servers ?? []) : []).flatMap((server) => {
          const rules = dnsRules.ofForwarded(address, server, protocol);
          return rules === undefined ? [] : { server, rules };
        }),
      onResponse: (response, { port, protocol }) =>
        seen.reportOfDocker(response, {
          client: { address, port },
          server: { address: DOCKER_DNS, port: PORT },
          protocol,
        }),
      docker: DOCKER_DNS,
      port: PORT,
      openDatagrams: () => resolvers.openDatagrams(path),
      connect: (server) =>
        server === DOCKER_DNS ? resolvers.connect(path) : connect({ host: server, port: PORT }),
    });
  }
}
