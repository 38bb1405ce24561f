/**
 * Deletes netfilter's conntrack entries that weir's tables would no longer create. An entry keeps its first translation
 * for as long as packets arrive, so it could send them to another container that gets the same address.
 *
 * Listing entries walks netfilter's whole table. So changes only record the affected ports and addresses, and `sweep`
 * checks them later. A service's removed backend keeps its TCP connections while its container runs, and its UDP
 * clients while it replies ("draining"). "Exposed" frontends are the node ports and external addresses of Kubernetes.
 *
 * For example, a client keeps sending to the published port 53/udp while the container behind it is replaced. Without
 * the deletion, its datagrams would go to the old address for as long as it keeps sending.
 */
import { ipFamily, UDP } from '../../../base/core/index.ts';
import type {
  AddressAndPort,
  Among,
  TrackedConnection,
  TrackedConnections,
} from '../../../base/kernel/index.ts';
import type { Conntrack } from '../conntrack.ts';
import type { Frontend } from '../service/frontend.ts';
import { ANY } from '../service/port-table.ts';

export interface StaleOptions {
  conntrack: Pick<Conntrack, 'hasRecentReply'>;
  /** Whether an address is in a network of weir. */
  isOurs: (address: string) => boolean;
  /** Whether a container of this host or of another one has the address. */
  isLive: (address: string) => boolean;
  /** Returns the addresses of the host. */
  ownAddresses: () => ReadonlySet<string>;
}

/** Each listing walks netfilter's whole table. For more ports than this, one listing for each protocol is faster. */
const MAX_LISTINGS = 4;

function portKey(protocol: number, { address, port }: AddressAndPort): string {
  return `${protocol} ${port} ${address}`;
}

function byKey(frontends: readonly Frontend[]): Map<string, Frontend> {
  return new Map(frontends.map((frontend) => [portKey(frontend.protocol, frontend), frontend]));
}

function leadsTo({ targets }: Frontend, { address, port }: AddressAndPort): boolean {
  return targets.some((target) => target.address === address && target.port === port);
}

/** Finds and deletes the outdated entries. The methods throw KernelError. */
export class StaleConnections {
  readonly #tracked: Pick<TrackedConnections, 'delete'>;
  readonly #options: StaleOptions;
  #frontends = new Map<string, Frontend>();
  /** Node ports and ports on external addresses. */
  readonly #exposed = new Map<string, Frontend>();
  /** The ports whose entries the next `sweep` checks, by protocol. */
  #pending = new Map<number, Set<number>>();
  /** Addresses of containers that have gone. */
  readonly #removed = new Set<string>();

  constructor(tracked: Pick<TrackedConnections, 'delete'>, options: StaleOptions) {
    this.#tracked = tracked;
    this.#options = options;
  }

  get isPending(): boolean {
    return this.#pending.size + this.#removed.size > 0;
  }

  /**
   * Records the ports that have lost a target, and UDP ports that have got their first one. Returns whether there are
   * any.
   */
  follow(frontends: readonly Frontend[]): boolean {
    const before = this.#frontends;
    this.#frontends = byKey(frontends);
    return this.#recordChanges(before, this.#frontends);
  }

  /** Does the same as `follow` for a change of some node ports and ports on external addresses. */
  followExposed(former: readonly Frontend[], frontends: readonly Frontend[]): boolean {
    const [before, after] = [byKey(former), byKey(frontends)];
    for (const key of before.keys()) this.#exposed.delete(key);
    for (const [key, frontend] of after) this.#exposed.set(key, frontend);
    return this.#recordChanges(before, after);
  }

  /**
   * Records the ports whose entries may have become stale, and returns whether there are any. A service that has only
   * lost a TCP backend is not recorded: those connections may finish, and `noteRemoved` handles their end.
   */
  #recordChanges(before: ReadonlyMap<string, Frontend>, after: ReadonlyMap<string, Frontend>): boolean {
    const withLostTarget = [...before].filter(([key, { targets, protocol }]) => {
      const now = after.get(key);
      if (now === undefined) return true;
      const drains = now.affinitySeconds !== undefined && protocol !== UDP;
      return !drains && !targets.every((target) => leadsTo(now, target));
    });
    const newUdpPorts = [...after].filter(
      ([key, { protocol }]) => protocol === UDP && !before.get(key)?.targets[0],
    );
    for (const [, { protocol, port }] of [...withLostTarget, ...newUdpPorts])
      this.#recordPort(protocol, port);
    return withLostTarget.length + newUdpPorts.length > 0;
  }

  /**
   * Records the addresses of a removed container. Its entries would send clients to the next container with that
   * address, or keep another container from using its published port.
   */
  noteRemoved(addresses: readonly string[]): void {
    for (const address of addresses) this.#removed.add(address);
  }

  /**
   * Deletes the stale entries of the recorded addresses and ports. A port stays recorded while a removed backend
   * replies to UDP clients.
   */
  sweep(): void {
    this.#sweepRemoved();
    const pending = this.#pending;
    const hostAddresses = this.#options.ownAddresses();
    const isStale = (connection: TrackedConnection): boolean => this.#isStale(connection, hostAddresses);
    for (const [protocol, ports] of [...pending]) {
      const listings =
        ports.size > MAX_LISTINGS ? [{ protocol }] : [...ports].map((port) => ({ protocol, port }));
      pending.delete(protocol);
      for (const among of listings) this.#tracked.delete(among, isStale);
    }
  }

  /**
   * Checks all entries, and also deletes those that should have been masqueraded. Call it after the tables were missing
   * or outdated.
   */
  sweepAll(keepsAddress: (connection: TrackedConnection) => boolean): void {
    const hostAddresses = this.#options.ownAddresses();
    this.#pending = new Map();
    this.#tracked.delete('all', (connection) => {
      const { source, destination, newSource } = connection;
      const isLeaving =
        this.#options.isOurs(source.address) &&
        !hostAddresses.has(source.address) &&
        !hostAddresses.has(destination.address);
      return (
        (isLeaving && !newSource && !keepsAddress(connection)) || this.#isStale(connection, hostAddresses)
      );
    });
  }

  #sweepRemoved(): void {
    const gone = new Set([...this.#removed].filter((address) => !this.#options.isLive(address)));
    const ofIpv4 = [...gone].filter((address) => ipFamily(address) === 4);
    const listings = ofIpv4.flatMap((address): Among[] => [
      { address, side: 'original' },
      { address, side: 'reply' },
    ]);
    if (gone.size > ofIpv4.length) listings.push('IPv6');
    const isGone = ({ source, newDestination, hasLabel }: TrackedConnection): boolean =>
      gone.has(source.address) || (hasLabel && gone.has(newDestination?.address ?? ''));
    for (const among of listings) this.#tracked.delete(among, isGone);
    this.#removed.clear();
  }

  #recordPort(protocol: number, port: number): void {
    this.#pending.set(protocol, (this.#pending.get(protocol) ?? new Set<number>()).add(port));
  }

  #findFrontend(
    { protocol, destination }: TrackedConnection,
    hostAddresses: ReadonlySet<string>,
  ): Frontend | undefined {
    const exact = portKey(protocol, destination);
    const anywhere = portKey(protocol, { ...destination, address: ANY[ipFamily(destination.address)] });
    const nodePort = hostAddresses.has(destination.address) ? this.#exposed.get(anywhere) : undefined;
    return (
      this.#frontends.get(exact) ?? this.#exposed.get(exact) ?? this.#frontends.get(anywhere) ?? nodePort
    );
  }

  #isStale(connection: TrackedConnection, hostAddresses: ReadonlySet<string>): boolean {
    const frontend = this.#findFrontend(connection, hostAddresses);
    return frontend?.isKubernetes
      ? this.#isStaleForKubernetes(connection, frontend)
      : this.#isStaleForWeir(connection, frontend, hostAddresses);
  }

  /**
   * Whether an entry is stale under weir's rules. `newDestination` is the result of DNAT,
   * and `hasLabel` says that weir's table has made it. An untranslated UDP entry is stale once its port is published.
   */
  #isStaleForWeir(
    connection: TrackedConnection,
    frontend: Frontend | undefined,
    hostAddresses: ReadonlySet<string>,
  ): boolean {
    const { protocol, destination, newDestination, hasLabel } = connection;
    if (newDestination === undefined)
      return protocol === UDP && frontend !== undefined && hostAddresses.has(destination.address);
    if (!hasLabel || (frontend !== undefined && leadsTo(frontend, newDestination))) return false;
    if (frontend?.affinitySeconds === undefined || !this.#isDraining(connection, newDestination)) return true;
    if (protocol === UDP) this.#recordPort(protocol, destination.port);
    return false;
  }

  /**
   * Whether an entry is stale under Kubernetes' rules. UDP leaves a removed backend at once, other protocols when its
   * container is gone.
   */
  #isStaleForKubernetes(connection: TrackedConnection, frontend: Frontend): boolean {
    const { protocol, destination, newDestination, hasLabel } = connection;
    const { isOurs, isLive } = this.#options;
    if (!hasLabel) return protocol === UDP && newDestination === undefined;
    const backend = newDestination ?? destination;
    if (leadsTo(frontend, backend)) return false;
    return protocol === UDP || (isOurs(backend.address) && !isLive(backend.address));
  }

  /**
   * Whether a removed backend keeps this connection. It does while its container runs. UDP has no end of connection, so
   * there it must also have replied recently.
   */
  #isDraining({ protocol, source }: TrackedConnection, backend: AddressAndPort): boolean {
    const { conntrack, isLive } = this.#options;
    return (
      isLive(backend.address) && (protocol !== UDP || conntrack.hasRecentReply(protocol, source, backend))
    );
  }
}
