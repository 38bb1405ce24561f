/**
 * The input of the load balancer (balancer.ts): one port of a service, with the addresses at which clients reach it and
 * the backends that get their connections. Both weir's own services and those of Kubernetes are described this way.
 *
 * A host "relays" a client when it forwards the client from one of its own ports to a backend on another host.
 */

export interface Backend {
  address: string;
  /** The backend's port; 0 means the port that the client uses. */
  port: number;
  /** Share of new connections, 1 to 100. */
  weight: number;
  /** Whether it is a container of another host. */
  isRemote?: true;
  /** Whether that host accepts clients that this host forwards to it from a published port. */
  acceptsRelay?: true;
}

/** A port on an address that clients outside use. */
export interface PublicPort {
  address: string;
  port: number;
  /** Only with `isKubernetes`: CIDRs of the clients outside that may use it. An empty list admits none. Default: all. */
  sourceRanges?: readonly string[];
}

/** One port of a service. */
export interface BalancedPort {
  /** Stable and unique, for example "shop/web:80/tcp". */
  key: string;
  /** The name by which `weir.egress-deny` can deny the service. */
  name?: string;
  /** `icmp` answers pings. `any` has port 0 and stands for all other ports and protocols. */
  protocol: 'tcp' | 'udp' | 'sctp' | 'icmp' | 'any';
  /** The service's own addresses, at most one per family. */
  addresses: readonly string[];
  port: number;
  /** Ports on all addresses of the host that lead to the service. */
  hostPorts: readonly number[];
  /** Ports on one ordinary address of this host that lead to the service. */
  bound?: readonly { address: string; port: number }[];
  /** Ports on floating addresses, whether this host holds them or not. They lead to backends of their own family. */
  floating?: readonly PublicPort[];
  /**
   * Set for a port of a Kubernetes Service, which differs from weir's own in four ways. Every client uses the backends
   * of all hosts alike, but only those of its own address family. A backend may be this host or another machine,
   * instead of a container. A UDP client is moved to another backend as soon as its backend is removed. And if there is
   * no backend, the host's own sockets are refused.
   */
  isKubernetes?: true;
  /** Only with `isKubernetes`: ports on addresses that are routed to this host, whether a device has them or not. */
  external?: readonly PublicPort[];
  /**
   * Only with `isKubernetes`: replaces `backends` for clients other than this host and its containers. If this list is
   * empty and `backends` is not, their packets are dropped.
   */
  outsideBackends?: readonly Backend[];
  /**
   * Set if the backends are in other clusters of a mesh. Only containers can then use the service, and only at
   * `addresses`, not through a published port.
   */
  isOnPeers?: true;
  /** Time for which a client keeps its backend after a connection; 0: none. */
  affinitySeconds: number;
  /** Backends that take new connections. Connections to removed ones continue. */
  backends: readonly Backend[];
  /** Backends of this host that accept clients of the published ports of other hosts. */
  relayed?: readonly Pick<Backend, 'address' | 'port'>[];
}
