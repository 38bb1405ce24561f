/**
 * The interfaces through which the code for services uses the datapath, the address allocator and the store. The agent
 * passes the real implementations, and tests pass fakes.
 *
 * A service can also be published on ports of the host, or on a floating address. A host "relays" a client of such a
 * port when it forwards the client to a backend on another host.
 */

export type Protocol = 'tcp' | 'udp' | 'sctp';

/** `any` has port 0, and stands for all ports and protocols that are not declared separately. */
export type PortProtocol = Protocol | 'any';

/** A backend that takes new connections. */
interface Target {
  address: string;
  port: number;
  /** 1 to 100: its share of new connections. */
  weight: number;
  /** Whether it is a container of another host. */
  isRemote?: true;
  /** Whether that host accepts clients of this host's published ports. The hosts of other clusters do not. */
  acceptsRelay?: true;
}

/** One port of a service, as the datapath balances it. */
export interface BalancedPort {
  /** Unique and stable: "NETWORK-ID/web:80/tcp". */
  key: string;
  /** The name by which `weir.egress-deny` can deny the service. */
  name?: string;
  /** The protocol. `icmp` is for pings, and has port 0. */
  protocol: PortProtocol | 'icmp';
  /** Addresses of the service, at most one per family. */
  addresses: readonly string[];
  /** 0 stands for every port of the address. */
  port: number;
  /** Ports of the host, on all of its addresses, that lead to the service. */
  hostPorts: readonly number[];
  /** Ports on one ordinary address of this host that lead to the service. */
  bound?: readonly { address: string; port: number }[];
  /** Ports on floating addresses, whether this host holds them or not. They lead to backends of their own family. */
  floating?: readonly { address: string; port: number }[];
  /**
   * Set if the backends are in other clusters of a mesh. Only containers can then use the service, and only at
   * `addresses`, not through a published port.
   */
  isOnPeers?: true;
  /** Time for which a client stays with its backend after its last connection; 0: no affinity. */
  affinitySeconds: number;
  backends: readonly Target[];
  /** Backends of this host, in any state, that accept clients of the published ports of other hosts. */
  relayed?: readonly Pick<Target, 'address' | 'port'>[];
}

/** Balances connections in the kernel. */
export interface Balancer {
  /** Writes a new or changed port. Throws UserError PORT_IN_USE without a change if a host port is taken. */
  set(port: BalancedPort): void;
  /** Removes a port. Idempotent. */
  remove(key: string): void;
  /** Returns the number of each port, which does not change while the port exists. */
  list(): readonly { key: string; id: number }[];
}

/** A name that the datapath resolves for containers of a network group. */
export interface ServiceName {
  /** Lower case, without the final dot: "web.weir" or "web". */
  name: string;
  group: number;
  /** The addresses, at most one per family. */
  addresses: readonly string[];
  /** Whether only other clusters declare the service. Any other use of the name takes precedence. */
  isOfPeer?: boolean;
}

export interface Names {
  /** Replaces all names. */
  set(names: readonly ServiceName[]): void;
}

/** Allocates addresses of services. */
export interface Addresses {
  /** Returns an address of the subnet. The same service gets its previous address. Durable when it resolves. */
  reserve(subnet: string, service: string): Promise<string>;
  /** Releases an address. Idempotent. */
  release(address: string): Promise<void>;
}

/**
 * Identifies a service by names instead of IDs. Names stay the same when its network is created again, and on other
 * hosts.
 */
export interface FloatingService {
  name: string;
  /** The name of the service's network, then those of its containers' other networks, on which they declare it too. */
  networks: readonly string[];
}

/**
 * Finds the address on which a port of a service is published. `on` is the part before the ports in
 * `weir.publish=lan:80:80`: the name of a range of floating addresses, or an address.
 */
export interface FloatingAddresses {
  /**
   * Returns undefined if the service has no address of that range yet, or if this host cannot use the address. `isOfHost`
   * says that it is an ordinary address of this host, not a floating one.
   */
  find(service: FloatingService, on: string): { address: string; isOfHost: boolean } | undefined;
  /**
   * Returns the address family of `on`. Throws UserError if the service cannot get such an address, or if a service of
   * another host has the same port on it.
   */
  check(service: FloatingService, port: { on: string; port: number; protocol: PortProtocol }): 4 | 6;
  /** Reserves the address for the service. Idempotent. */
  assign(service: FloatingService, on: string): Promise<void>;
  /** Whether `on` is an address of another host of the cluster. */
  isOfOtherHost(on: string): boolean;
}

export interface Network {
  id: string;
  /** The network's name, or undefined until Docker's API has returned it. */
  name?: string;
  group: number;
  /** Subnets of both families. */
  pools: readonly string[];
}

export interface Networks {
  find(id: string): Network | undefined;
  list(): readonly Network[];
}

/** Durable key-value records. */
export interface Records {
  put(key: string, value: unknown): Promise<unknown>;
  delete(key: string): Promise<unknown>;
  list(prefix: string): Promise<{ key: string; value: unknown }[]>;
}

/** A container on a network. */
export interface Member {
  /** Docker's endpoint id. */
  key: string;
  networkId: string;
  containerId: string;
  containerName: string;
  /** Name of its host; undefined for this one. */
  node?: string;
  /** Labels of the container. Those of weir (`weir.…`) never come from its image. */
  labels: Readonly<Record<string, string>>;
  /** The container's addresses on the network, at most one per family. */
  addresses: readonly string[];
  /** Names of all networks with which the container is configured, also before it joins them. */
  networks?: readonly string[];
}
