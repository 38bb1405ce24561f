/**
 * Answers DNS queries of containers in place of Docker's DNS server, where that bypasses the datapath: it may forward
 * queries from the host's network namespace, and forwards none from internal networks or without servers. Names of
 * services would not resolve then, DNS rules would allow nothing, and a container without any access could still send
 * data in DNS queries.
 * The agent also answers on networks of the cluster, where Docker knows only the replicas of this host. All other
 * containers keep Docker's server, and weir gets copies of its answers.
 */
import { statSync } from 'node:fs';
import { monotonicClock, remembering, type Subsystem, type Task } from '../../base/core/index.ts';
import { DockerResolvers } from '../../network/datapath/index.ts';
import type { Owner } from '../../network/datapath/index.ts';
import { RESERVED } from '../../base/identity/index.ts';
import { KernelError } from '../../base/kernel/index.ts';
import type { NamesOptions } from './options.ts';
import { Replicas } from './replicas.ts';
import { type Client, ServedContainer, type ServingParts } from './served-container.ts';

/**
 * Time between updates after a change, parts of which Docker reports later. An error in one container must not delay others
 * for longer.
 */
const UPDATE_MS = 1000;
/** How long that lasts, and the time between updates from then on. */
const QUIET_MS = 10_000;
/** Time between attempts while a container starts, and their number. */
const STARTING_MS = 50;
const MAX_ATTEMPTS = 100;

type DockerDnsOptions = ServingParts & NamesOptions & { replicas: Replicas };

class DockerDns {
  readonly #options: DockerDnsOptions;
  readonly #served = new Map<string, ServedContainer>();
  /** Numbers of attempts for containers that start. */
  #attempts = new Map<string, number>();
  /** Network namespaces that may have filters. */
  #sandboxes: ReadonlySet<string> = new Set();
  #changedAt = monotonicClock.now();

  constructor(options: DockerDnsOptions) {
    this.#options = options;
  }

  /** Whether nothing has changed for some time, and no container waits for anything. */
  get isQuiet(): boolean {
    return monotonicClock.now() > this.#changedAt + QUIET_MS;
  }

  noteChange(): void {
    this.#changedAt = monotonicClock.now();
  }

  /**
   * Starts to answer queries of containers that need it now, and stops for all others. Returns whether some are not ready
   * yet. If it fails for a container, throws KernelError after the others.
   */
  update(): boolean {
    const wanted = this.#wanted();
    for (const [key, served] of this.#served) {
      if (wanted.has(key)) continue;
      served.close();
      this.#served.delete(key);
    }
    this.#attempts = new Map([...this.#attempts].filter(([key]) => wanted.has(key)));
    const results = [...wanted].map(([key, client]) => this.#attempt(key, client));
    this.#detachOthers([...wanted.values()]);
    const error = results.find((result) => result instanceof KernelError);
    if (error !== undefined) throw error;
    return results.includes(false);
  }

  /** Queries of containers with DNS rules wait then, and all others get the answers of Docker. */
  close(): void {
    for (const served of this.#served.values()) served.close();
    this.#served.clear();
    this.#options.resolvers.close();
  }

  /** A container that has left weir's networks has Docker's server alone again. */
  #detachOthers(clients: Client[]): void {
    const { resolvers, runtime } = this.#options;
    const sandboxes = new Set(clients.map(({ sandbox }) => sandbox));
    for (const sandbox of this.#sandboxes) {
      const path = sandboxes.has(sandbox) ? undefined : runtime.namespaceOf(sandbox);
      if (path !== undefined) resolvers.detach(path);
    }
    this.#sandboxes = sandboxes;
  }

  /** Returns one endpoint of each container. */
  #wanted(): Map<string, Client> {
    const { datapath, endpoints, replicas } = this.#options;
    const clients = new Map<string, Client>();
    const inCluster = replicas.clients();
    // this runs several times while a container starts, and most containers share identity or network with others
    const allowsDns = remembering((identity: number) => datapath.enforcement.allowsDns(identity));
    const usesNames = remembering((group: number) => datapath.names.isUsedBy([group]));
    for (const { addresses, endpointId, owner } of datapath.endpoints.list()) {
      if (owner === undefined || owner.lacksResolver === true) continue;
      const [address = ''] = addresses;
      const hasRules = !allowsDns(owner.identity) && this.#hasRules(owner, address);
      const sandbox = endpoints.sandboxOf(address);
      if (sandbox === undefined) continue;
      const client = {
        sandbox,
        address,
        endpointId,
        owner,
        needsAgent: hasRules || owner.groups.some(usesNames) || this.#hasJustWaited({ sandbox, endpointId }),
        hasRules,
        isWaiting: hasRules && owner.identity === RESERVED.init,
        hasReplicas: inCluster.has(owner.containerId),
      };
      const other = clients.get(sandbox);
      if (other === undefined || isPreferred(client, other)) clients.set(sandbox, client);
    }
    return new Map([...clients.values()].map((client) => [clientKey(client), client]));
  }

  #hasJustWaited(client: Pick<Client, 'sandbox' | 'endpointId'>): boolean {
    return this.#served.get(clientKey(client))?.hasJustWaited === true;
  }

  /**
   * Whether rules that restrict a container's queries apply. Without names in them, they do not if it is also on a network of
   * another driver: no rules apply there, and it would reach other machines only by their addresses.
   */
  #hasRules({ identity }: Owner, address: string): boolean {
    const { datapath, endpoints } = this.#options;
    return datapath.enforcement.hasNames(identity) || !endpoints.isMixed(address);
  }

  /** Returns false while Docker configures the network namespace or labels are due, and the error if it fails. */
  #attempt(key: string, client: Client): boolean | KernelError {
    const served = this.#served.get(key) ?? this.#find(client);
    if (served === undefined) return this.#isLate(key);
    const result = client.needsAgent ? this.#serve(key, served, client) : this.#watch(key, served, client);
    return result instanceof KernelError && !isNamespace(served.path) ? this.#isLate(key) : result;
  }

  #serve(key: string, served: ServedContainer, client: Client): boolean | KernelError {
    const isReady = this.#readServers(served, client) || this.#isLate(key);
    const isDue = isReady || client.isWaiting || this.#served.has(key);
    // nginx resolves its upstreams once, as soon as it starts
    if (!isDue && !client.hasReplicas) return false;
    this.#served.set(key, served);
    const error = update(served, client, isReady);
    if (error !== undefined) return isDue && error;
    return isReady && (!client.isWaiting || this.#isLate(key));
  }

  #watch(key: string, served: ServedContainer, client: Client): boolean | KernelError {
    const error = update(served, client, true);
    if (error !== undefined) return this.#isLate(key) && error;
    this.#served.set(key, served);
    return true;
  }

  #find(client: Client): ServedContainer | undefined {
    const path = this.#options.runtime.namespaceOf(client.sandbox);
    return path === undefined ? undefined : new ServedContainer(this.#options, path, client);
  }

  /** Returns whether the servers of a container are known, or it has none. */
  #readServers(served: ServedContainer, { owner: { containerId } }: Client): boolean {
    const { dnsServers } = this.#options.files;
    served.servers ??= dnsServers.hostServersOf(served.path, containerId);
    return served.servers !== undefined || dnsServers.hasNone(containerId);
  }

  /** Counts an attempt. Returns whether Docker should have configured the network namespace by now. */
  #isLate(key: string): boolean {
    const attempts = (this.#attempts.get(key) ?? 0) + 1;
    this.#attempts.set(key, attempts);
    this.noteChange();
    return attempts > MAX_ATTEMPTS;
  }
}

/** A dockerd that was killed leaves the file of an ended container's namespace, without its mount. */
function isNamespace(path: string): boolean {
  return statSync(path, { throwIfNoEntry: false })?.dev === statSync('/proc/self/ns/net').dev;
}

/** `isReady`: whether the container's servers are known. Rules cannot be applied without them. */
function update(served: ServedContainer, client: Client, isReady: boolean): KernelError | undefined {
  try {
    served.update(isReady ? client : { ...client, isWaiting: client.hasRules });
    return undefined;
  } catch (error) {
    if (error instanceof KernelError) return error;
    throw error;
  }
}

/** Rules allow no external name on an internal network, but on the container's other networks. */
function isPreferred(client: Client, other: Client): boolean {
  return client.needsAgent === other.needsAgent ? !client.owner.noWorld : client.needsAgent;
}

function clientKey({ sandbox, endpointId }: Pick<Client, 'sandbox' | 'endpointId'>): string {
  return `${sandbox} ${endpointId}`;
}

/** `prepare` answers the queries of a container that starts now, from the first one on. */
export function openDockerDns(
  options: Omit<DockerDnsOptions, 'replicas' | 'resolvers'>,
): Subsystem & { prepare: () => void } {
  const { datapath, networks, supervisor } = options;
  const resolvers = new DockerResolvers(datapath.object.maps);
  const dockerDns = new DockerDns({ ...options, resolvers, replicas: new Replicas(options) });
  let task: Task | undefined;
  const wake = (): void => {
    dockerDns.noteChange();
    task?.wake();
  };
  datapath.onLinkChange.add(wake);
  datapath.enforcement.onApplied.add(wake);
  datapath.names.onChange.add(wake);
  // `docker run` causes these too, so they start no further update
  const wakeIfQuiet = (): void => (dockerDns.isQuiet ? wake() : dockerDns.noteChange());
  datapath.onActivated.add(async () => wakeIfQuiet());
  datapath.enforcement.onDeclared.add(wakeIfQuiet);
  networks.onChange.add(wakeIfQuiet);
  const run = (): number => {
    if (dockerDns.update()) return STARTING_MS;
    return dockerDns.isQuiet ? QUIET_MS : UPDATE_MS;
  };
  const prepare = (): void => {
    wakeIfQuiet();
    try {
      dockerDns.update();
    } catch {
      wake(); // the task reports the error
    }
  };
  return {
    prepare,
    serve: () => {
      dockerDns.noteChange();
      task = supervisor.start({
        name: "replace Docker's DNS server",
        run,
        maxRetryMs: UPDATE_MS,
        isVital: true,
      });
    },
    close: async () => {
      await task?.stop();
      dockerDns.close();
    },
  };
}
