/**
 * Configures an endpoint's interface inside its container: sets it up, and adds its addresses and routes. Docker does
 * that itself, but containerd, Podman and Kubernetes leave it to the network plugin (features/cni/). "Sandbox" is the
 * runtimes' word for a container's network namespace.
 */
import { ipFamily } from '../../../base/core/index.ts';
import { type Link, Netlink, TABLE } from '../../../base/kernel/index.ts';

const DEFAULT_ROUTE = { 4: '0.0.0.0/0', 6: '::/0' } as const;
/** Kinds of interfaces that runtimes give to containers. */
const NETWORK_INTERFACE_KINDS = ['veth', 'macvlan', 'ipvlan', 'netkit'];

/** The routes of one address family. */
interface Routing {
  /** Next hop of the default route; undefined if there is none. */
  gateway?: string;
  /** The on-link routes, which need no gateway. */
  routes: { destinations: readonly string[] };
}

/** A route of the interface. */
export interface LinkRoute {
  destination: string;
  gateway?: string;
}

/** An interface in a container. Its methods throw KernelError, or an ENOENT error if the network namespace is gone. */
export class SandboxLink {
  readonly #namespace: string;
  readonly #name: string;

  /** `namespace` is the path of the container's network namespace. */
  constructor(namespace: string, name: string) {
    this.#namespace = namespace;
    this.#name = name;
  }

  /** Returns the interface with its addresses; undefined if the container has none of this name. */
  read(): (Link & { addresses: string[] }) | undefined {
    return this.#open((netlink) => {
      const link = netlink.link(this.#name);
      if (link === undefined) return undefined;
      const own = netlink.addresses().filter(({ ifindex }) => ifindex === link.index);
      return { ...link, addresses: own.map(({ address }) => address) };
    });
  }

  /** Returns the container's interfaces that lead to a network. */
  siblings(): Link[] {
    return this.#open((netlink) =>
      netlink.links().filter(({ kind = '' }) => NETWORK_INTERFACE_KINDS.includes(kind)),
    );
  }

  /**
   * Sets the interface up with these addresses, such as "10.210.0.2/24", and returns its routes. Its default routes
   * come after those that the container has. Idempotent.
   */
  configure(prefixes: readonly string[], routing: readonly Routing[]): LinkRoute[] {
    return this.#open((netlink) => {
      const ifindex = netlink.link(this.#name)?.index ?? 0;
      netlink.setLinkUp(ifindex);
      for (const prefix of prefixes) netlink.addAddress(ifindex, prefix);
      const onLink = routing
        .flatMap(({ routes }) => routes.destinations)
        .map((destination) => ({ destination }));
      for (const route of onLink) netlink.addRoute({ ...route, ifindex });
      const present = netlink.routes(TABLE.main);
      const defaults = routing.flatMap(({ gateway }) =>
        gateway === undefined ? [] : { destination: DEFAULT_ROUTE[ipFamily(gateway)], gateway },
      );
      for (const route of defaults) {
        const others = present.filter(({ destination }) => destination === route.destination);
        const metric = Math.max(0, ...others.map(({ metric = 0 }) => metric + 1));
        if (!others.some((other) => other.ifindex === ifindex))
          netlink.addRoute({ ...route, ifindex, metric });
      }
      return [...onLink, ...defaults];
    });
  }

  #open<T>(work: (netlink: Netlink) => T): T {
    const netlink = Netlink.openIn(this.#namespace);
    try {
      return work(netlink);
    } finally {
      netlink.close();
    }
  }
}
