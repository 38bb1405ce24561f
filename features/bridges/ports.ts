/**
 * Finds the ports of Docker's bridges, and the endpoint that each belongs to. Docker stores only the name of the other end
 * of the veth pair, and that changes inside the container. From then on, the network namespace of that end tells the
 * container, which has at most one endpoint on each bridge. Nothing that a container can change takes part.
 */
import { closeSync, openSync } from 'node:fs';
import type { Link, Netlink } from '../../base/kernel/index.ts';
import type { BridgeEndpoint, BridgeRecords } from '../../driver/index.ts';
import type { BridgePort } from '../../network/datapath/index.ts';
import { hasPortName } from './gate.ts';

export interface FoundPort {
  port: BridgePort;
  /** Whether its bridge is known not to be Docker's. */
  isForeign: boolean;
  /** Undefined until Docker has stored it. */
  endpoint: BridgeEndpoint | undefined;
}

/** The bridges and the ports with Docker's names. They are kept, because a list of all links is slow on a large host. */
export class HostPorts {
  readonly #netlink: Netlink;
  readonly #links = new Map<string, Link>();

  constructor(netlink: Netlink) {
    this.#netlink = netlink;
    this.refresh();
  }

  /** Reads the links with these names again; by default all. */
  refresh(names?: readonly string[]): void {
    const netlink = this.#netlink;
    const links = names ? [...new Set(names)].flatMap((name) => netlink.link(name) ?? []) : netlink.links();
    for (const name of names ?? [...this.#links.keys()]) this.#links.delete(name);
    for (const link of links)
      if (link.kind === 'bridge' || (hasPortName(link.name) && link.master)) this.#links.set(link.name, link);
  }

  /** Returns the ports by name, each with its link and that of its bridge. */
  list(): Map<string, { port: BridgePort; link: Link; bridge: Link }> {
    const links = [...this.#links.values()];
    const bridges = new Map(links.flatMap((link) => (link.kind === 'bridge' ? [[link.index, link]] : [])));
    return new Map(
      links.flatMap((link) => {
        const { name, index: ifindex, mtu, master = 0 } = link;
        const bridge = bridges.get(master);
        return bridge ? [[name, { port: { name, ifindex, mtu, gatewayMac: bridge.mac }, link, bridge }]] : [];
      }),
    );
  }

  /**
   * Finds the endpoints of the ports that are not `known`. `records` must be newer than the last `refresh`, and are missing
   * while dockerd does not run. `namespaceOf` returns the path of an endpoint's network namespace, once it exists.
   */
  find(
    known: { has(name: string): boolean },
    records: BridgeRecords | undefined,
    namespaceOf: (endpoint: BridgeEndpoint) => string | undefined,
  ): FoundPort[] {
    const ports = [...this.list().values()].filter(({ port }) => !known.has(port.name));
    if (ports.length === 0) return [];
    const byPeer = new Map<string, BridgeEndpoint>();
    for (const endpoint of records?.endpoints ?? [])
      for (const peer of [endpoint.peerName, this.#namespaceNumber(namespaceOf(endpoint))])
        byPeer.set(`${endpoint.bridge.device} ${peer}`, endpoint);
    return ports.map(({ port, bridge }) => ({
      port,
      isForeign: records?.bridges.every(({ device }) => device !== bridge.name) === true,
      endpoint: byPeer.get(`${bridge.name} ${this.#peerOf(port)}`),
    }));
  }

  /** Returns the number of the namespace with a port's other end, or its name while it is on the host. */
  #peerOf({ ifindex }: BridgePort): number | string | undefined {
    const { peerNamespace, peerIndex } = this.#netlink.link(ifindex) ?? {};
    if (peerNamespace !== undefined || peerIndex === undefined) return peerNamespace;
    return this.#netlink.link(peerIndex)?.name;
  }

  /** Returns -1 if the namespace does not exist yet, or no longer. */
  #namespaceNumber(path = ''): number {
    let fd: number | undefined;
    try {
      fd = openSync(path, 'r');
      return this.#netlink.namespaceNumber(fd);
    } catch {
      return -1;
    } finally {
      if (fd !== undefined) closeSync(fd);
    }
  }
}
