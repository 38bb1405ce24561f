/**
 * What the datapath knows about an endpoint. table.ts manages them.
 */
import type { BridgePort } from './bridge-ports.ts';

/** Specification of a new endpoint. */
export interface EndpointSpec {
  /** Docker's endpoint id. */
  key: string;
  network: {
    id?: string;
    gateway4?: string;
    gateway6?: string;
    mtu?: number;
    isSpanned?: true;
    isMesh?: true;
  };
  /** At least one of both addresses is set. */
  ipv4?: string;
  ipv6?: string;
  mac: string;
  /** The number that the endpoint had before a restart, and keeps. */
  endpointId?: number;
  /** Where its interface is created, and with which name. Default: on the host, from where the runtime moves it. */
  peer?: { namespace: string; name: string };
  /** The device that Docker has made for it, if it is on one of Docker's own bridges. */
  port?: BridgePort;
}

/** The number of an endpoint and the interfaces of its veth pair. */
export interface Attachment {
  endpointId: number;
  hostInterface: string;
  containerInterface: string;
}

/**
 * The container of an endpoint, with everything that policy depends on. `containerId` is empty until Docker has
 * reported it.
 */
export interface Owner {
  containerId: string;
  containerName: string;
  identity: number;
  /** Labels of the identity. */
  labels: readonly string[];
  /** Network group of this endpoint's network; 0 while its container is unknown. */
  network: number;
  /** Network groups of all networks of the container. */
  groups: number[];
  /** Whether the container has no access to the world, because all its weir networks are `--internal`. */
  noWorld: boolean;
  /** Whether the container has endpoints on several networks. */
  isMultihomed?: true;
  /** Whether packets that its egress policy denies get a TCP reset or an ICMP error. */
  rejectsDenied?: true;
  /** Whether its runtime provides no DNS server inside the container. Only Docker provides one. */
  lacksResolver?: true;
  /** Whether it is a pod of Kubernetes, which has the DNS server of its cluster. */
  isPod?: true;
  /**
   * The identity that the container had before `weir allow` gave it a new one with more rules. Connections that were
   * open by then may keep the L7 rules of this identity.
   */
  former?: Pick<Owner, 'identity' | 'labels'>;
  /** Whether denials of its policy are only logged. */
  audit?: true;
  /** Whether its connections to the world are not masqueraded. */
  isRouted?: true;
}

export interface Endpoint extends Attachment {
  key: string;
  /** Docker's network id. */
  networkId?: string | undefined;
  ifindex: number;
  /** The endpoint's addresses, at most one of each family. */
  addresses: readonly string[];
  mac: string;
  /** The MAC address of the host's side of the veth pair. `mac` is that of the container's side. */
  gatewayMac: string;
  /** MTU of the container's interface. */
  mtu: number;
  /** Next hops of the container. */
  gateways: readonly string[];
  /** Whether its network spans several hosts. */
  isSpanned: boolean;
  /** Whether its network is shared with other clusters. */
  isMesh?: true;
  /** Whether it is on one of Docker's own bridges. `gatewayMac` is then that of the bridge. */
  isBridged?: true;
  owner?: Owner;
}
