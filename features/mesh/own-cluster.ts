/**
 * Maintains what this host reports about its own cluster to the other clusters of a mesh, so that they can reach its
 * containers: a record for each host and container (catalog.ts), and a heartbeat ("beat") that says whether this
 * cluster's etcd answers. While etcd does not answer this host, its records may be outdated. The other cluster then
 * reads them from another host if it can, and shows a warning otherwise.
 */
import { distantTimeout } from '../../base/core/index.ts';
import type { HostMesh } from '../../network/datapath/index.ts';
import { Catalog } from './catalog.ts';
import type { MeshOptions } from './options.ts';
import type { HostRecord } from './records.ts';
import type { Beat } from './session.ts';

/** The time in which etcd must answer a check. */
const STORE_MS = 1_500;
/**
 * The number of failed checks in a row after which etcd counts as not answering. Checks are counted instead of time,
 * because this process may be stalled.
 */
const MAX_FAILED_CHECKS = 2;

/**
 * While etcd answers, only every third call of `check` sends a request, because that costs more than all other work of
 * that second. Without any request, the watches on etcd would detect the failure about five seconds later.
 */
const CALLS_PER_CHECK = 3;
/** The problem that is reported for a host of this cluster that has published no key for the mesh. */
const OUTDATED = 'its agent has not started the mesh: start or upgrade it';

function answersInTime(store: MeshOptions['cluster']['store']): Promise<boolean> {
  return new Promise((resolve) => {
    const timer = setTimeout(resolve, distantTimeout(STORE_MS, store.roundTripMs), false).unref();
    const end = (isAnswered: boolean): void => {
      clearTimeout(timer); // otherwise the timer would wake the agent
      resolve(isAnswered);
    };
    store.probe().then(
      () => end(true),
      () => end(false),
    );
  });
}

export class OwnCluster {
  readonly catalog: Catalog;
  readonly #options: MeshOptions;
  /**
   * The failed checks in a row. It starts at the limit, because until etcd has answered once, this host knows only the
   * records that it has saved before its restart.
   */
  #failedChecks = MAX_FAILED_CHECKS;
  /** Whether `describe` has made a change that `check` has not passed on to the shared store yet. */
  #isUnpublished = false;
  #calls = 0;

  constructor(options: MeshOptions) {
    const { cluster, containers, datapath } = options;
    this.#options = options;
    this.catalog = new Catalog({ node: cluster.node, containers });
    datapath.hosts.onChange.add(() => this.#updateHosts());
  }

  /** Returns this host's heartbeat for its links. It lists the members of etcd only while they do not answer. */
  beat(): Beat {
    const { node, urls } = this.#options.cluster;
    return this.#failedChecks < MAX_FAILED_CHECKS
      ? { node }
      : { node, silentStore: urls.map((url) => new URL(url).host) };
  }

  /** Sets what other clusters need to know of this host. */
  describe(facts: Omit<HostMesh, 'address'>): void {
    const { hosts, address: ofHost } = this.#options;
    const address = ofHost();
    const own = address === undefined ? undefined : { address, ...facts };
    if (JSON.stringify(own) === JSON.stringify(hosts.ownMesh)) return;
    hosts.ownMesh = own;
    this.#updateHosts();
    this.#isUnpublished = true;
  }

  /** Checks etcd, and publishes a change of this host sooner than the cluster's own task would. */
  check(): Promise<void> | undefined {
    const isDue = ++this.#calls % CALLS_PER_CHECK === 0 || this.#failedChecks > 0 || this.#isUnpublished;
    return isDue ? this.#check() : undefined;
  }

  async #check(): Promise<void> {
    const { cluster, hosts } = this.#options;
    const isAnswered = await answersInTime(cluster.store);
    this.#failedChecks = isAnswered ? 0 : this.#failedChecks + 1;
    // `namesake` is another host with this one's name, whose record must not be overwritten.
    if (!isAnswered || !this.#isUnpublished || !cluster.nodes.isKnown || cluster.nodes.namesake !== undefined)
      return;
    this.#isUnpublished = false;
    hosts.publish().catch(() => {}); // the cluster's own task retries it
  }

  /** Returns the addresses of the hosts, that of this one first. */
  addresses(): string[] {
    const ready = this.readyHosts().flatMap((name) => this.catalog.hosts.get(name)?.address ?? []);
    return [...new Set([this.#options.address() ?? [], ready].flat())];
  }

  /** Returns the hosts whose agents run and have started the mesh, including this one. */
  readyHosts(): string[] {
    const { cluster, hosts } = this.#options;
    const others = [...hosts.peers].filter(
      ([name, { mesh }]) => mesh !== undefined && hosts.health.isReady(name),
    );
    return [cluster.node, ...others.map(([name]) => name)];
  }

  /** Whether an address leads to a host of this cluster. */
  isOwnAddress(address: string): boolean {
    const { host, nodes } = this.#options.datapath.ipcache.sources;
    return host.includes(address) || nodes.some((node) => node.address === address);
  }

  #updateHosts(): void {
    const { cluster, hosts } = this.#options;
    const records = new Map(
      Array.from(hosts.peers, ([name, { address, mesh }]): [string, HostRecord] => [
        name,
        mesh ?? { address, problem: OUTDATED },
      ]),
    );
    if (hosts.ownMesh !== undefined) records.set(cluster.node, hosts.ownMesh);
    this.catalog.setHosts(records);
  }
}
