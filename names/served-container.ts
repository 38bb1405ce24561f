/** Replaces and protects Docker's DNS server in the network namespace of one container, as far as the container needs it. */
import { connect } from 'node:net';
import { monotonicClock } from '../base/index.ts';
import {
  admitToDockerDns,
  connectToDockerDns,
  DOCKER_DNS,
  openDockerDatagrams,
  protectDockerDns,
  replaceDockerDns,
} from '../datapath/index.ts';
import type { Owner } from '../datapath/index.ts';
import { ContainerDns } from './proxy/container.ts';
import type { NamesOptions } from './options.ts';
import type { Replicas } from './replicas.ts';
import type { DnsRules } from './rules/dns-rules.ts';
import type { SeenQueries } from './seen/seen-queries.ts';

const PORT = 53;
/** Time for the answers to queries that have waited for the labels of their container. */
const HANDOVER_MS = 5000;

export interface ServingParts extends Pick<NamesOptions, 'datapath' | 'files'> {
  dnsRules: DnsRules;
  seen: SeenQueries;
  replicas: Pick<Replicas, 'of'>;
}

export interface Client {
  sandbox: string;
  address: string;
  owner: Owner;
  /** Whether it may not resolve all names. */
  hasRules: boolean;
  /** Whether queries that no rule allows have to wait, because its labels are not known yet. */
  isWaiting: boolean;
  /** Whether it is on a network of the cluster that has names. */
  hasReplicas: boolean;
}

export class ServedContainer {
  /** Of the network namespace. */
  readonly path: string;
  /** The servers that Docker queries from the host; undefined while Docker has stored no server at all. */
  servers: readonly string[] | undefined;
  readonly #parts: ServingParts;
  #client: Client;
  /** Undefined if the container keeps Docker's server. */
  #dns: ContainerDns | undefined;
  #isProtected = false;
  #waitedAt = -Infinity;

  constructor(parts: ServingParts, path: string, client: Client) {
    this.#parts = parts;
    this.path = path;
    this.#client = client;
  }

  get hasJustWaited(): boolean {
    return monotonicClock.now() - this.#waitedAt < HANDOVER_MS;
  }

  get #isForwardedInside(): boolean {
    return this.servers?.length === 0 && !this.#client.owner.noWorld;
  }

  /** Follows a change of the client or of `servers`. The sockets stay open, so no query is lost. Throws KernelError. */
  update(client: Client): void {
    const { servers } = this;
    this.#client = client;
    this.#protect(servers === undefined ? client.isWaiting : client.hasRules && servers.length > 0);
    if (client.isWaiting) this.#waitedAt = monotonicClock.now();
    if (this.#isForwardedInside && !client.hasReplicas) this.close();
    else (this.#dns ??= this.#serve()).resume();
  }

  close(): void {
    this.#dns?.close();
    this.#dns = undefined;
  }

  #protect(isOn: boolean): void {
    if (isOn === this.#isProtected) return;
    if (isOn) protectDockerDns(this.path, this.#parts.datapath.object);
    else admitToDockerDns(this.path);
    this.#isProtected = isOn;
  }

  #serve(): ContainerDns {
    const { datapath, dnsRules, files, replicas, seen } = this.#parts;
    const { agentSocket, endpoint } = datapath.object.maps;
    const [{ path }, { address }] = [this, this.#client];
    const groups = (): number[] => endpoint.get(address)?.groups ?? [];
    return new ContainerDns({
      sockets: replaceDockerDns(path, agentSocket),
      isOfDocker: (name) => files.resolves(this.#client.owner.containerId, name),
      isWaiting: () => this.#client.isWaiting && !this.#isForwardedInside,
      isForwardedInside: () => this.#isForwardedInside,
      replicasOf: (name) => (this.#client.hasReplicas ? replicas.of(this.#client.owner, name) : undefined),
      resolve: (name) => datapath.names.resolve(name, groups()),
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
      openDatagrams: () => openDockerDatagrams(path, agentSocket),
      connect: (server) =>
        server === DOCKER_DNS ? connectToDockerDns(path, agentSocket) : connect({ host: server, port: PORT }),
    });
  }
}
