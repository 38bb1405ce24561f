/**
 * After an upgrade of weir, repairs containers that an earlier version has set up and that still run. Those versions
 * changed two things at the container's end of its veth pair:
 * - They turned off checksum offload in containers with egress rules. checksum-guard.ts has made that unnecessary.
 * - They gave other addresses the gateway's MAC address in the container's neighbour (ARP) cache.
 *
 * An endpoint is one such veth pair. The container's end is on the host until Docker moves it into the container.
 */
import {
  ERRNO,
  inNetworkNamespace,
  KernelError,
  Netlink,
  setChecksumOffload,
} from '../../../base/kernel/index.ts';
import type { Endpoint } from '../endpoint/endpoint.ts';

/** Docker first moves an interface and then renames it. Each of the two steps can make one attempt fail. */
const ATTEMPTS = 3;

export class ContainerInterfaces {
  readonly #namespaceOf: (endpoint: Endpoint) => string | undefined;

  /** `namespaceOf` returns the path of the container's network namespace; undefined if there is none. */
  constructor(namespaceOf: (endpoint: Endpoint) => string | undefined) {
    this.#namespaceOf = namespaceOf;
  }

  /**
   * Turns on checksum offload, which earlier versions turned off in containers with egress rules. Throws KernelError.
   */
  restoreOffload(endpoint: Endpoint): void {
    for (let attempt = 1; ; attempt++) {
      try {
        return this.#withContainerEnd(endpoint, (name) => setChecksumOffload(name, true));
      } catch (error) {
        if (attempt === ATTEMPTS) throw error;
      }
    }
  }

  /**
   * Removes cached neighbours that have the gateway's MAC address although they are no gateway. With such an entry, a
   * packet's MAC address does not show which next hop the container chose. Throws KernelError.
   */
  forgetFormerNeighbours(endpoint: Endpoint): void {
    const path = this.#namespaceOf(endpoint);
    if (path === undefined) return;
    try {
      withNetlink(path, (netlink) => {
        for (const neighbour of netlink.neighbours()) {
          const isFormer =
            neighbour.mac === endpoint.gatewayMac && !endpoint.gateways.includes(neighbour.address);
          if (isFormer && !neighbour.permanent) netlink.deleteNeighbour(neighbour);
        }
      });
    } catch (error) {
      // While a container stops, the path of its namespace first becomes a plain file (EINVAL), and is then deleted.
      const code = error instanceof KernelError ? error.errno : (error as NodeJS.ErrnoException).code;
      if (code !== 'EINVAL' && code !== 'ENOENT') throw error;
    }
  }

  /**
   * Calls `change` with the name of the container's end, in the network namespace where that end is now: the host's or
   * the container's. Does nothing if the pair was deleted.
   */
  #withContainerEnd(endpoint: Endpoint, change: (name: string) => void): void {
    const { ifindex, containerInterface } = endpoint;
    const [hostEnd, unmovedEnd] = withNetlink(undefined, (netlink) => [
      netlink.link(ifindex),
      netlink.link(containerInterface),
    ]);
    if (hostEnd?.peerIndex === undefined) return;
    if (unmovedEnd !== undefined) return change(unmovedEnd.name);
    const { peerIndex } = hostEnd;
    const path = this.#namespaceOf(endpoint);
    const link = path === undefined ? undefined : withNetlink(path, (netlink) => netlink.link(peerIndex));
    if (path === undefined || link?.peerIndex !== ifindex)
      throw new KernelError(`find the peer of ${hostEnd.name}`, ERRNO.ENODEV);
    inNetworkNamespace(path, () => change(link.name));
  }
}

/** Runs `task` with a netlink socket in the network namespace at `path`, or in the host's if there is no path. */
function withNetlink<T>(path: string | undefined, task: (netlink: Netlink) => T): T {
  const netlink = path === undefined ? Netlink.open() : Netlink.openIn(path);
  try {
    return task(netlink);
  } finally {
    netlink.close();
  }
}

/** Changes each endpoint, also after a failure. Throws the first error. */
export function changeEach(endpoints: Iterable<Endpoint>, change: (endpoint: Endpoint) => void): void {
  const failures: unknown[] = [];
  for (const endpoint of endpoints) {
    try {
      change(endpoint);
    } catch (error) {
      failures.push(error);
    }
  }
  if (failures.length > 0) throw failures[0];
}
