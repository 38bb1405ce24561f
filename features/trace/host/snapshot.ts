/**
 * Rules apply to identities, while users and open connections refer to addresses and container names.
 * `weir policy trace` and `weir policy import --dry-run` translate between the two with this snapshot of the host's
 * current containers. A `Peer` is an identity with its labels, as the policy code takes it.
 */
import { type api, TCP, UDP } from '../../../base/core/index.ts';
import { labelledCluster, isMeshIdentity, RESERVED } from '../../../base/identity/index.ts';
import type { Connection } from '../../../network/datapath/index.ts';
import { isOutside, type Peer } from '../../../policy/index.ts';
import type { SnapshotSources } from '../sources.ts';

const PROTOCOLS = { tcp: TCP, udp: UDP };

/** An address of a local endpoint. */
interface LocalAddress {
  peer: Peer;
  endpointId: number;
  containerId: string;
  containerName: string;
  isBridged: boolean;
}

export class HostSnapshot {
  /** This host, the others, the world and the identity of every endpoint, without duplicates. */
  readonly peers: readonly Peer[];
  /** The identities of other clusters. */
  readonly ofMesh = new Map<number, Peer>();
  /** Published ports of containers, by identity. */
  readonly published = new Map<number, { protocol: number; port: number }[]>();
  readonly #labelsOf: (identity: number) => string[];
  readonly #names = new Map<number, Set<string>>();
  readonly #addresses = new Map<string, LocalAddress>();
  readonly #internal = new Set<number>();
  readonly #ofHost: readonly string[];

  constructor({ endpoints, datapath, labelsOf }: SnapshotSources) {
    this.#labelsOf = labelsOf;
    this.#ofHost = datapath.ipcache.sources.host;
    const known = new Map<number, Peer>();
    const peerOf = (id: number): Peer => {
      const peer = known.get(id) ?? { id, labels: labelsOf(id) };
      known.set(id, peer);
      return peer;
    };
    peerOf(RESERVED.host);
    if (datapath.ipcache.sources.nodes.length > 0) peerOf(RESERVED['remote-node']);
    peerOf(RESERVED.world);
    for (const {
      identity,
      ipv4,
      ipv6,
      endpointId = 0,
      containerId,
      containerName,
      port,
    } of endpoints.list()) {
      if (identity === 0) continue;
      const local = {
        peer: peerOf(identity),
        endpointId,
        containerId,
        containerName,
        isBridged: port !== undefined,
      };
      for (const address of [ipv4, ipv6]) if (address !== '') this.#addresses.set(address, local);
      const names = this.#names.get(identity) ?? new Set();
      this.#names.set(identity, containerName === '' ? names : names.add(containerName));
    }
    for (const { owner } of datapath.endpoints.list()) if (owner?.noWorld) this.#internal.add(owner.identity);
    this.peers = [...known.values()];
    this.#readPorts(endpoints.list(), datapath);
    this.#readMesh(datapath);
  }

  #readMesh({ overlay }: SnapshotSources['datapath']): void {
    for (const { identity: id, labels, name } of overlay.list().values()) {
      if (!isMeshIdentity(id)) continue;
      this.ofMesh.set(id, { id, labels });
      this.#names.set(
        id,
        (this.#names.get(id) ?? new Set<string>()).add(`${name}@${labelledCluster(labels)}`),
      );
    }
  }

  #readPorts(
    endpoints: readonly { key: string; identity: number }[],
    { ports: published }: SnapshotSources['datapath'],
  ): void {
    const identities = new Map(endpoints.map(({ key, identity }) => [key, identity]));
    for (const { key, protocol, port } of published.list()) {
      const identity = identities.get(key);
      if (identity === undefined) continue;
      const ports = this.published.get(identity) ?? [];
      ports.push({ protocol: PROTOCOLS[protocol], port });
      this.published.set(identity, ports);
    }
  }

  /** Returns whether the identity's containers are on internal networks only. */
  isInternal(identity: number): boolean {
    return this.#internal.has(identity);
  }

  /** Returns the names of the containers with this identity. */
  containersOf(identity: number): string[] {
    return [...(this.#names.get(identity) ?? [])].toSorted();
  }

  /**
   * Returns the peer at an address: the local endpoint that has it, or else this host, another host or a container of
   * another cluster, as `identity` says. Returns undefined for an external address.
   */
  peerAt(address: string, identity: number): Peer | undefined {
    const local = this.#localAt(address, identity);
    if (identity === RESERVED['remote-node'])
      return { id: identity, labels: this.#labelsOf(identity), cidr: address };
    return (
      local?.peer ??
      this.ofMesh.get(identity) ??
      this.peers.find(({ id }) => id === RESERVED.host && id === identity)
    );
  }

  /** Returns the ID of the container of this host that has an address. */
  containerAt(address: string): string | undefined {
    return this.#addresses.get(address)?.containerId;
  }

  /** Whether an address is that of a container on one of Docker's bridges. */
  isBridged(address: string): boolean {
    return this.#addresses.get(address)?.isBridged === true;
  }

  /** Whether a client counts as the world only because Docker has hidden it. */
  hasHiddenClient({ source, sourceIdentity, destination }: Connection): boolean {
    if (sourceIdentity !== RESERVED.world || !this.isBridged(destination)) return false;
    return this.#addresses.has(source) || this.#ofHost.includes(source);
  }

  /** Between a bridge and a weir network, a container can count as an address outside. */
  #localAt(address: string, identity: number): LocalAddress | undefined {
    return isOutside(identity) ? undefined : this.#addresses.get(address);
  }

  /** Returns the source or destination of a flow. */
  flowPeerOf(ip: string, identity: number, port: number | undefined): api.FlowPeer {
    const { endpointId = 0, containerName = '' } = this.#localAt(ip, identity) ?? {};
    return {
      ip,
      ...(port !== undefined && { port }),
      identity,
      labels: this.#labelsOf(identity),
      ...(endpointId !== 0 && { endpointId }),
      ...(containerName !== '' && { containerName }),
    };
  }
}
