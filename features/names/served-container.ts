/**
 * Puts the agent between one container and Docker's DNS server, which runs at 127.0.0.11 inside the container. Without
 * that, queries could bypass the container's rules, and names that only weir knows would not resolve. docker-dns.ts
 * decides what each container needs (`Client`), and this file sets it up in the container's network namespace.
 *
 * It attaches BPF programs there, the "filters", and opens sockets to which they pass queries. There are two settings,
 * each a `QueryShare`: none of the queries, those over TCP, or all.
 * - `#takenQueries` are those that the agent answers. If there are none, weir only copies Docker's answers.
 * - `#guarded` are those that the filters keep from Docker's server even while the agent is not running, because they
 *   could bypass the rules. `lists` means all, but only while domains are blocked.
 */
import { connect } from 'node:net';
import { monotonicClock } from '../../base/core/index.ts';
import {
  DOCKER_DNS,
  type DnsRedirect,
  type DockerResolvers,
  type Owner,
  type QueryShare,
} from '../../network/datapath/index.ts';
import { DENY_LABEL } from '../../policy/index.ts';
import type { BlockedNames } from './blocked-names.ts';
import type { HeldQueries } from './held-queries.ts';
import { ContainerDns, type ContainerDnsOptions } from './proxy/container.ts';
import { endsBetween } from './proxy/name-rules.ts';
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
  blockedNames: BlockedNames;
  /** Returns what sends queries from a container's port on one of Docker's bridges. Throws while that is closed. */
  bridgePorts: () => Pick<DnsRedirect, 'connectAtPort' | 'openAtPort'>;
  seen: SeenQueries;
  replicas: Pick<Replicas, 'of' | 'nameAt'>;
  resolvers: DockerResolvers;
  held: HeldQueries;
}

export interface Client {
  /** The container's network namespace, as its runtime names it. */
  sandbox: string;
  address: string;
  endpointId: number;
  /** The container, with its labels and its identity. */
  owner: Owner;
  /** Whether the agent may have to answer queries. Otherwise, weir only reads the answers of Docker's server. */
  needsAgent: boolean;
  /** Whether rules restrict the names that the container may resolve. */
  hasRules: boolean;
  /** Whether queries that no rule allows have to wait, because the container's labels are not known yet. */
  isWaiting: boolean;
  /** Whether the container may resolve containers of other hosts, which Docker's server does not know. */
  hasReplicas: boolean;
  /** Whether the container is on one of Docker's bridges, where it runs before weir knows it. */
  isBridged: boolean;
  /** Whether Docker runs no DNS server in the container. It starts one when the container joins a further network. */
  lacksServer: boolean;
  /** One of the container's endpoints on weir networks. They decide which of weir's own names it resolves. */
  onWeir: Pick<Client, 'address' | 'owner'> | undefined;
}

export class ServedContainer {
  /** The path of the network namespace. */
  readonly path: string;
  /**
   * The upstream servers to which Docker forwards queries from the host's network namespace. Empty if it forwards none
   * from there; undefined while Docker has stored no server at all.
   */
  servers: readonly string[] | undefined;
  readonly #parts: ServingParts;
  #client: Client;
  /** The agent's server for this container. Undefined if the container keeps Docker's server. */
  #dns: ContainerDns | undefined;
  /** The queries that the agent takes in place of Docker's server. */
  #takenQueries: QueryShare = 'none';
  /** The queries that the filters keep from Docker's server. Undefined until the filters are attached. */
  #guarded: QueryShare | 'lists' | undefined;
  #waitedAt = -Infinity;
  /** Whether queries may have waited while the container started on a bridge. Only the agent can still answer them. */
  #hadHeld = false;

  constructor(parts: ServingParts, path: string, client: Client) {
    this.#parts = parts;
    this.path = path;
    this.#client = client;
  }

  /** Whether queries had to wait for the container's labels within the last `HANDOVER_MS`. */
  get hasJustWaited(): boolean {
    return monotonicClock.now() - this.#waitedAt < HANDOVER_MS;
  }

  /**
   * Whether Docker forwards queries through the container's own interface, where weir's other BPF programs check them.
   * With `noWorld`, the container is only on internal networks, from which Docker forwards nothing.
   */
  get #isForwardedInside(): boolean {
    return this.servers?.length === 0 && !(this.#client.onWeir ?? this.#client).owner.noWorld;
  }

  /** Whether `weir.egress-deny` may refuse a name that Docker's server would answer itself. */
  get #deniesNames(): boolean {
    const { hasRules, owner } = this.#client;
    const hasLabel = hasRules && owner.labels.some((label) => label.startsWith(`${DENY_LABEL}=`));
    return hasLabel && this.#parts.datapath.enforcement.hasNames(owner.identity);
  }

  /** Applies a change of the client or of `servers`. The sockets stay open, so no query is lost. Throws KernelError. */
  update(client: Client): void {
    const { servers } = this;
    this.#client = client;
    const share = this.#queriesToTake();
    // Docker would forward such queries from the host, past the rules, so none of them may reach its server.
    const couldBypassRules = servers === undefined ? client.isWaiting : client.hasRules && servers.length > 0;
    if (couldBypassRules || this.#deniesNames) this.#attach('all');
    // Any container can join a bridge while the agent is stopped, and Docker would forward blocked names through it.
    else if (this.#parts.blockedNames.isActive) this.#attach('lists');
    else this.#attach(share === 'tcp' ? 'tcp' : 'none');
    this.#answer(share);
    this.#dns?.resume();
  }

  /** Takes these queries, or all for a while if some have waited, and answers those. */
  #answer(share: QueryShare): void {
    const client = this.#client;
    const held = this.#parts.held.release(client.sandbox);
    this.#hadHeld ||= held.length > 0 || (client.isBridged && client.isWaiting && !client.lacksServer);
    if (client.isWaiting || held.length > 0) this.#waitedAt = monotonicClock.now();
    const taken = this.#hadHeld && this.hasJustWaited ? 'all' : share;
    if (taken !== this.#takenQueries) this.#take(taken);
    for (const each of held) this.#dns?.receive(each.query, each.client);
  }

  close(): void {
    this.#dns?.close();
    this.#dns = undefined;
    this.#takenQueries = 'none';
  }

  #attach(guarded: QueryShare | 'lists'): void {
    if (guarded === this.#guarded) return;
    this.#parts.resolvers.attach(this.path, { endpointId: this.#client.endpointId, guarded });
    this.#guarded = guarded;
  }

  /** Returns which queries the agent must answer: all, unless they pass weir's checks at the interface anyway. */
  #queriesToTake(): QueryShare {
    const { needsAgent, hasReplicas, owner } = this.#client;
    if (!needsAgent || this.#client.lacksServer) return 'none';
    if (!this.#isForwardedInside || hasReplicas || this.#deniesNames) return 'all';
    // Docker may forward through an interface of another driver, where no query is checked against block lists.
    if (this.#parts.blockedNames.isActive) return 'all';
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
    this.#takenQueries = share;
    if (share !== 'all') return;
    for (const { query, client } of resolvers.takeUnanswered(this.#client.endpointId))
      this.#dns.receive(query, client);
  }

  #serve(sockets: NonNullable<ContainerDnsOptions['sockets']>): ContainerDns {
    const { blockedNames, bridgePorts, datapath, nameMap, dnsRules, files, replicas, resolvers, seen } =
      this.#parts;
    const { endpoint } = datapath.object.maps;
    const [{ path }, { address }] = [this, this.#client];
    const groups = (): number[] => endpoint.get(this.#client.onWeir?.address ?? address)?.groups ?? [];
    const ends = endsBetween(address, { address: DOCKER_DNS, port: PORT });
    return new ContainerDns({
      sockets,
      isOfDocker: (name) => files.resolves(this.#client.owner.containerId, name),
      hasUnknownNames: () => !files.knowsAllNames(this.#client.owner.containerId),
      isWaiting: () => this.#client.isWaiting && !this.#isForwardedInside,
      isForwardedInside: () => this.#isForwardedInside,
      replicasOf: (name) =>
        this.#client.hasReplicas ? replicas.of((this.#client.onWeir ?? this.#client).owner, name) : undefined,
      remoteNameAt: (name) =>
        this.#client.hasReplicas
          ? replicas.nameAt((this.#client.onWeir ?? this.#client).owner, name)
          : undefined,
      localRules: (protocol) =>
        this.#deniesNames ? dnsRules.ofForwarded(address, DOCKER_DNS, protocol) : undefined,
      resolve: (name) => nameMap.resolve(name, groups()),
      routesOf: (protocol) =>
        (this.#client.hasRules ? (this.servers ?? []) : []).flatMap((server) => {
          const rules = dnsRules.ofForwarded(address, server, protocol);
          return rules === undefined ? [] : { server, rules };
        }),
      onResponse: (response, from) => seen.reportOfDocker(response, ends(from)),
      refuseBlocked: (query, from, isLocal) => blockedNames.refuse(query, ends(from), isLocal),
      filterBlocked: (response, from) => blockedNames.filter(response, ends(from)),
      docker: DOCKER_DNS,
      port: PORT,
      openDatagrams: (server) => {
        if (server === DOCKER_DNS) return resolvers.openDatagrams(path);
        return this.#isBehindBridge(server) ? bridgePorts().openAtPort(address) : undefined;
      },
      connect: (server) => {
        if (server === DOCKER_DNS) return resolvers.connect(path);
        return this.#isBehindBridge(server)
          ? bridgePorts().connectAtPort(address, server)
          : connect({ host: server, port: PORT });
      },
    });
  }

  /** Whether Docker would send a query to this server through the container's bridge, where the host's firewall sees it. */
  #isBehindBridge(server: string): boolean {
    const { datapath, files } = this.#parts;
    const isBridged = datapath.endpoints.withAddress(this.#client.address)?.isBridged === true;
    return isBridged && files.dnsServers.isQueriedInside(this.path, server);
  }
}
