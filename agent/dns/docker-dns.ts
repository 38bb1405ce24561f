/**
 * Answers DNS queries of containers in place of Docker's DNS server, where that bypasses the datapath: it may forward
 * queries from the host's network namespace, and forwards none from internal networks or without
 * servers. Names of services would not
 * resolve then, DNS rules would allow nothing, and a container without any access could still send data in DNS queries.
 * All other containers keep Docker's server.
 */
import { connect } from 'node:net';
import { dirname, join } from 'node:path';
import { monotonicClock } from '../../base/index.ts';
import type { Task } from '../../base/index.ts';
import {
  admitToDockerDns,
  connectToDockerDns,
  DOCKER_DNS,
  findSandbox,
  openDockerDatagrams,
  protectDockerDns,
  replaceDockerDns,
} from '../../datapath/index.ts';
import type { Owner } from '../../datapath/index.ts';
import { RESERVED } from '../../identity/index.ts';
import { KernelError } from '../../kernel/index.ts';
import { ContainerDns } from '../../proxy/index.ts';
import type { Parts } from '../parts.ts';
import type { Environment, Subsystem } from '../subsystem.ts';
import type { DnsRules } from './dns-rules.ts';

const PORT = 53;
/** The agent is notified of most changes earlier. An error in one container must not delay others for longer. */
const UPDATE_MS = 1000;
/** Time between attempts while a container starts, and their number. */
const STARTING_MS = 50;
const MAX_ATTEMPTS = 100;
/** Time for the answers to queries that have waited for the labels of their container. */
const HANDOVER_MS = 5000;

interface Used extends Pick<Parts, 'datapath' | 'endpoints' | 'files'> {
  dnsRules: DnsRules;
}

interface DockerDnsOptions extends Used {
  /** Folder of Docker's network namespaces. */
  sandboxes: string;
}

interface Client {
  sandbox: string;
  address: string;
  owner: Owner;
  hasRules: boolean;
  /** Whether it has rules because its labels are not known yet. */
  isWaiting: boolean;
}

interface Served {
  client: Client;
  /** Of the network namespace. */
  path: string;
  /** The servers that Docker queries from the host; undefined while Docker has stored no server at all. */
  servers?: readonly string[] | undefined;
  /** Undefined if the container keeps Docker's server. */
  dns?: ContainerDns | undefined;
  isProtected?: boolean;
  /** When its labels were unknown for the last time. */
  waitedAt?: number;
}

class DockerDns {
  readonly #options: DockerDnsOptions;
  readonly #served = new Map<string, Served>();
  /** Numbers of attempts for containers that start. */
  #attempts = new Map<string, number>();
  /** Network namespaces of containers that may not resolve all names. */
  #restricted: ReadonlySet<string> | undefined;

  constructor(options: DockerDnsOptions) {
    this.#options = options;
  }

  /**
   * Starts to answer queries of containers that need it now, and stops for all others. Returns whether some are not ready
   * yet. If it fails for a container, throws KernelError after the others.
   */
  update(): boolean {
    const wanted = this.#wanted();
    for (const [key, { dns }] of this.#served) {
      if (wanted.has(key)) continue;
      dns?.close();
      this.#served.delete(key);
    }
    this.#attempts = new Map([...this.#attempts].filter(([key]) => wanted.has(key)));
    const results = [...wanted].map(([key, client]) => this.#attempt(key, client));
    this.#admitOthers([...wanted.values()].filter(({ hasRules }) => hasRules));
    const error = results.find((result) => result instanceof KernelError);
    if (error !== undefined) throw error;
    return results.includes(false);
  }

  /** Containers with DNS rules get no answers then, and all others those of Docker. */
  close(): void {
    for (const { dns } of this.#served.values()) dns?.close();
    this.#served.clear();
  }

  /** Containers without rules reach Docker again, also if an earlier process has restricted them. */
  #admitOthers(clients: Client[]): void {
    const { datapath, endpoints, sandboxes } = this.#options;
    const restricted = new Set(clients.map(({ sandbox }) => sandbox));
    this.#restricted ??= new Set(
      datapath.endpoints
        .list()
        .flatMap(({ addresses: [address = ''] }) => endpoints.sandboxOf(address) ?? []),
    );
    for (const sandbox of this.#restricted) {
      const path = restricted.has(sandbox) ? undefined : findSandbox(sandboxes, sandbox);
      if (path !== undefined) admitToDockerDns(path);
    }
    this.#restricted = restricted;
  }

  /** Returns one endpoint of each container that needs the agent, by everything that the sockets depend on. */
  #wanted(): Map<string, Client> {
    const { datapath, endpoints } = this.#options;
    const clients = new Map<string, Client>();
    for (const { addresses, owner } of datapath.endpoints.list()) {
      if (owner === undefined) continue;
      const [address = ''] = addresses;
      const hasRules = this.#hasRules(owner, address);
      const sandbox = endpoints.sandboxOf(address);
      if (sandbox === undefined) continue;
      const client = {
        sandbox,
        address,
        owner,
        hasRules,
        isWaiting: hasRules && owner.identity === RESERVED.init,
      };
      if (!hasRules && !datapath.names.isUsedBy(owner.groups) && !this.#hasJustWaited(client)) continue;
      // rules allow no external name on an internal network, but on the container's other networks
      if (!owner.noWorld || !clients.has(sandbox)) clients.set(sandbox, client);
    }
    return new Map([...clients.values()].map((client) => [keyOf(client), client]));
  }

  #hasJustWaited(client: Client): boolean {
    const { waitedAt = -Infinity } = this.#served.get(keyOf(client)) ?? {};
    return monotonicClock.now() - waitedAt < HANDOVER_MS;
  }

  /**
   * Whether a container may not resolve all names. Without names in its rules, it may if it is also on a network of another
   * driver: no rules apply there, and it would reach other machines only by their addresses.
   */
  #hasRules({ identity }: Owner, address: string): boolean {
    const { datapath, endpoints } = this.#options;
    const { enforcement } = datapath;
    if (enforcement.allowsDns(identity)) return false;
    return enforcement.hasNames(identity) || !endpoints.isMixed(address);
  }

  /** Returns false if Docker has not configured the network namespace or the labels are due, and the error if it fails. */
  #attempt(key: string, client: Client): boolean | KernelError {
    const { files, sandboxes } = this.#options;
    const { containerId } = client.owner;
    const known = this.#served.get(key);
    const path = known?.path ?? findSandbox(sandboxes, client.sandbox);
    if (path === undefined) return this.#isLate(key);
    const servers = known?.servers ?? files.dnsServers.hostServersOf(path, containerId);
    const isReady = servers !== undefined || this.#isLate(key) || files.dnsServers.hasNone(containerId);
    if (!isReady && !client.isWaiting && known === undefined) return false;
    const served = Object.assign(known ?? { path }, { client, servers });
    this.#served.set(key, served);
    try {
      this.#apply(served);
      return isReady && (!client.isWaiting || this.#isLate(key));
    } catch (error) {
      if (error instanceof KernelError) return error;
      throw error;
    }
  }

  /** Counts an attempt. Returns whether Docker should have configured the network namespace by now. */
  #isLate(key: string): boolean {
    const attempts = (this.#attempts.get(key) ?? 0) + 1;
    this.#attempts.set(key, attempts);
    return attempts > MAX_ATTEMPTS;
  }

  /** Throws KernelError. */
  #apply(served: Served): void {
    const { client, path, servers, isProtected = false } = served;
    const needsProtection = servers === undefined ? client.isWaiting : client.hasRules && servers.length > 0;
    if (needsProtection && !isProtected) protectDockerDns(path, this.#options.datapath.object);
    if (!needsProtection && isProtected) admitToDockerDns(path);
    served.isProtected = needsProtection;
    if (client.isWaiting) served.waitedAt = monotonicClock.now();
    if (servers?.length === 0 && !client.owner.noWorld) {
      served.dns?.close();
      served.dns = undefined;
    } else (served.dns ??= this.#serve(served)).resume();
  }

  #serve(served: Served): ContainerDns {
    const { datapath, dnsRules, files } = this.#options;
    const { agentSocket, endpoint } = datapath.object.maps;
    const [{ path }, { address }] = [served, served.client];
    const groups = (): number[] => endpoint.get(address)?.groups ?? [];
    return new ContainerDns({
      sockets: replaceDockerDns(path, agentSocket),
      isOfDocker: (name) => files.resolves(served.client.owner.containerId, name),
      isWaiting: () => served.client.isWaiting,
      resolve: (name) => datapath.names.resolve(name, groups()),
      routesOf: (protocol) =>
        (served.client.hasRules ? (served.servers ?? []) : []).flatMap((server) => {
          const rules = dnsRules.ofForwarded(address, server, protocol);
          return rules === undefined ? [] : { server, rules };
        }),
      ...{ docker: DOCKER_DNS, port: PORT },
      openDatagrams: () => openDockerDatagrams(path, agentSocket),
      connect: (server) =>
        server === DOCKER_DNS ? connectToDockerDns(path, agentSocket) : connect({ host: server, port: PORT }),
    });
  }
}

function keyOf({ sandbox, address }: Client): string {
  return `${sandbox} ${address}`;
}

/** `prepare` answers the queries of a container that starts now, from the first one on. */
export function openDockerDns(
  { config, supervisor }: Environment,
  parts: Used,
): Subsystem & { prepare: () => void } {
  const { datapath } = parts;
  const dockerDns = new DockerDns({
    ...parts,
    sandboxes: join(dirname(config.dockerSocket), 'docker/netns'),
  });
  let task: Task | undefined;
  const wake = (): void => task?.wake();
  const onLinkChange = datapath.onLinkChange;
  datapath.onLinkChange = () => {
    onLinkChange();
    wake();
  };
  datapath.enforcement.onApplied = datapath.names.onChange = wake;
  const run = (): number => (dockerDns.update() ? STARTING_MS : UPDATE_MS);
  const prepare = (): void => {
    try {
      dockerDns.update();
    } catch {
      wake(); // the task reports the error
    }
  };
  return {
    prepare,
    serve: () => {
      task = supervisor.start({ name: "replace Docker's DNS server", run, maxRetryMs: UPDATE_MS });
    },
    close: async () => {
      await task?.stop();
      dockerDns.close();
    },
  };
}
