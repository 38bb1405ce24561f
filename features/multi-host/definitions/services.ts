/**
 * Makes a service that `weir service create` defines on a cluster-wide network appear on all hosts, and likewise its
 * changes and its removal. The commands change only this host, so they also work while the shared store is not
 * reachable.
 *
 * A background task then merges each service port with the cluster's. It compares both with the last definition that
 * they had in common, which shows whether this host or the cluster has changed it. If both have, the cluster's
 * definition wins.
 */
import { isDeepStrictEqual } from 'node:util';
import { describeError, KeyedLock } from '../../../base/core/index.ts';
import type { Log } from '../../../base/core/index.ts';
import type { Entry, Store, Watch, WatchEvent } from '../../../base/kvstore/index.ts';
import type { Definition, ServiceCommands, ServiceRegistry } from '../../../network/service/index.ts';

export interface ClusterServicesOptions {
  shared: Store;
  local: Store;
  services: Pick<ServiceRegistry, 'definitions' | 'define' | 'undefine'>;
  commands: Pick<ServiceCommands, 'exclusively'>;
  /** Returns the networks of the cluster that this host has. */
  networks: () => readonly Network[];
  log: Log;
}

interface Network {
  id: string;
  name: string;
}

/**
 * The value in the shared store for one port of a service. A deleted port has no definition. Its entry stays, because a
 * missing one means that the store has lost it.
 */
interface SharedPort {
  definition?: Omit<Definition, 'networkId'>;
}

/** Keys are "services/NETWORK/web:80/tcp". */
const PREFIX = 'services/';
/** Keys of the last common definitions in the local store are "cluster/services/NETWORK-ID/web:80/tcp". */
const LAST_AGREED = 'cluster/services/';

export class ClusterServices {
  readonly #options: ClusterServicesOptions;
  /** The entries of the shared store, by key. They are undefined until the watch has listed them. */
  #entries: Map<string, Entry> | undefined;
  /** For each port, the last definition that this host and the cluster had in common. */
  readonly #lastAgreed = new Map<string, SharedPort>();
  readonly #comparisons = new KeyedLock();
  #watch: Watch | undefined;
  /** Why services of the cluster differ on this host. */
  problems: string[] = [];

  constructor(options: ClusterServicesOptions) {
    this.#options = options;
  }

  /** Starts to watch the services of the cluster. */
  async open(onChange: () => void): Promise<void> {
    const { local, shared } = this.#options;
    for (const { key, value } of await local.list(LAST_AGREED))
      this.#lastAgreed.set(key, value as SharedPort);
    this.#watch = shared.watch(PREFIX, (event) => {
      this.#follow(event);
      onChange();
    });
  }

  close(): void {
    this.#watch?.close();
  }

  /** Publishes the changes of this host, and applies those of others. Rejects if the shared store is not reachable. */
  compare(): Promise<void> {
    return this.#comparisons.run('', () => this.#compare());
  }

  async #compare(): Promise<void> {
    const entries = this.#entries;
    if (entries === undefined) return;
    const problems: string[] = [];
    for (const network of this.#options.networks()) {
      const own = this.#ownPorts(network);
      const prefix = `${PREFIX}${network.name}/`;
      const others = [...entries.keys()]
        .filter((key) => key.startsWith(prefix))
        .map((key) => key.slice(prefix.length));
      for (const port of new Set([...own.keys(), ...others])) {
        const values = [own.get(port) ?? {}, this.#lastAgreed.get(lastAgreedKey(network, port)) ?? {}];
        // Nothing is to do if this host's value and the last common one both equal the cluster's.
        if (values.every((value) => isDeepStrictEqual(value, entries.get(prefix + port)?.value))) continue;
        problems.push(...(await this.#merge(network, port)));
      }
    }
    this.problems = problems;
  }

  /**
   * Deletes this host's record of the services of a removed network. With `isEverywhere`, it also deletes them in the
   * cluster.
   */
  async remove({ id, name }: Network, isEverywhere: boolean): Promise<void> {
    const { local, shared } = this.#options;
    if (isEverywhere) for (const { key } of await shared.list(`${PREFIX}${name}/`)) await shared.put(key, {});
    for (const { key } of await local.list(`${LAST_AGREED}${id}/`)) await this.#setLastAgreed(key, {});
  }

  /**
   * Merges one port of a service, such as "web:80/tcp", between this host and the cluster. Returns the reason if the
   * cluster's definition cannot be applied.
   */
  async #merge(network: Network, port: string): Promise<string[]> {
    const { commands, networks, shared } = this.#options;
    const key = `${PREFIX}${network.name}/${port}`;
    const found = await shared.get(key); // the watch may be behind
    const own = await commands.exclusively(async () => this.#ownPorts(network).get(port) ?? {});
    if (!networks().some(({ id }) => id === network.id)) return [];
    const common = this.#lastAgreed.get(lastAgreedKey(network, port)) ?? {};
    if (found?.value !== undefined && !isDeepStrictEqual(found.value, common))
      return commands
        .exclusively(() => this.#apply(network, port, found.value as SharedPort))
        .then(
          () => [],
          (error: unknown) => [
            `service ${port} on network ${network.name} of the cluster: ${describeError(error)}`,
          ],
        );
    if (
      !isDeepStrictEqual(own, found?.value ?? {}) &&
      (await shared.compareAndSwap(key, own, found?.revision ?? 0))
    )
      await this.#setLastAgreed(lastAgreedKey(network, port), own);
    return [];
  }

  /** Gives this host the cluster's definition of a port, or deletes the port. Warns if that overwrites a local change. */
  async #apply(network: Network, port: string, wanted: SharedPort): Promise<void> {
    const { services, log } = this.#options;
    const [key, networkId] = [lastAgreedKey(network, port), network.id];
    const own = this.#ownPorts(network).get(port) ?? {};
    const former = own.definition && { networkId, ...own.definition };
    if (wanted.definition !== undefined) await services.define({ networkId, ...wanted.definition }, false);
    else if (former !== undefined) await services.undefine(former, [former]);
    if (![wanted, this.#lastAgreed.get(key) ?? {}].some((value) => isDeepStrictEqual(value, own)))
      log.warn('a change of a service is replaced by that of another host', {
        service: port,
        network: network.name,
      });
    await this.#setLastAgreed(key, wanted);
  }

  /** Returns this host's definitions on a network, by keys such as "web:80/tcp". */
  #ownPorts({ id }: Network): Map<string, SharedPort> {
    const ports = new Map<string, SharedPort>();
    for (const { networkId, ...definition } of this.#options.services.definitions())
      if (networkId === id)
        ports.set(`${definition.name}:${definition.port}/${definition.protocol}`, { definition });
    return ports;
  }

  async #setLastAgreed(key: string, value: SharedPort): Promise<void> {
    const { local } = this.#options;
    if (value.definition === undefined) {
      await local.delete(key);
      this.#lastAgreed.delete(key);
    } else {
      await local.put(key, value);
      this.#lastAgreed.set(key, value);
    }
  }

  #follow(event: WatchEvent): void {
    if (event.type === 'resync') this.#entries = new Map(event.entries.map((entry) => [entry.key, entry]));
    else if (event.type === 'put') this.#entries?.set(event.entry.key, event.entry);
    else this.#entries?.delete(event.key);
  }
}

function lastAgreedKey({ id }: Network, port: string): string {
  return `${LAST_AGREED}${id}/${port}`;
}
