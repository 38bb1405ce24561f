/**
 * Chooses how packets of containers get to one other host of the cluster, and how large they may be. The result, a
 * `HostPath`, is a VXLAN tunnel by default. It is native routing, without a tunnel, if both hosts have
 * `routing: native` and share an Ethernet segment. With encryption it is WireGuard. Pure functions; hosts.ts writes the
 * result to the BPF maps.
 *
 * The inputs are what the other host has published about itself (`HostFacts`), and this host's own routes and
 * neighbours (`View`).
 */
import { ipFamily, IPV6_MTU } from '../../../base/core/index.ts';
import type { Link, Neighbour, Route } from '../../../base/kernel/index.ts';

/** How packets reach another host: in a tunnel (`vxlan`), or unchanged on a common Ethernet segment (`native`). */
export type Routing = 'vxlan' | 'native';

/** A network interface of a host, with its addresses. */
export interface HostLink {
  mac: string;
  addresses: string[];
}

/** The data that other hosts need to exchange packets of containers with a host. */
export interface HostFacts {
  /** The host's address, as it appears in the records of its containers. */
  address: string;
  /** How other hosts send packets to it. */
  routing: Routing;
  links: HostLink[];
  /** All addresses that its own packets may have. */
  addresses?: string[];
  /** The host's keys and encryption state. It is undefined for versions without encryption. */
  encryption?: HostEncryption | undefined;
  /** The host's data for other clusters. It is only set in a cluster that has a name in a mesh. */
  mesh?: HostMesh | undefined;
}

/** What the hosts of other clusters need to exchange packets with a host. */
export interface HostMesh {
  address: string;
  publicKey: string;
  /** A value that changes when the host's WireGuard device has lost its sessions. */
  session: string;
  /** Why it has no working device. */
  problem?: string;
}

/** The public half of a host's WireGuard key. Each rotation begins a generation. */
export interface HostKey {
  generation: number;
  publicKey: string;
}

/** What a host publishes about its encryption. */
export interface HostEncryption {
  keys: HostKey[];
  /**
   * Hosts apply a change of the cluster's encryption in numbered steps. This is the last step that the host has
   * completed.
   */
  completed?: number | undefined;
  implementation?: 'kernel' | 'wireguard-go' | undefined;
  /** Why it cannot complete the step, or cannot encrypt packets to some hosts. */
  problem?: string | undefined;
}

/**
 * An Ethernet segment shared with another host: this host's uplink, the other host's `mac`, and the uplink's `ownMac`.
 */
export interface Segment {
  ifindex: number;
  mac: string;
  ownMac: string;
}

export interface HostPath {
  address: string;
  /** Source address of packets to the host. */
  ownAddress?: string | undefined;
  routing: Routing;
  /** Largest packet of a container that needs no fragmentation. */
  mtu: number;
  /** The shared Ethernet segment. It is undefined if there is none, or if the VXLAN device handles the host's packets. */
  segment?: Segment | undefined;
  /** Why packets use the tunnel although one of both hosts has native routing. */
  reason?: string;
  /** Set while no unencrypted packet is sent to the host or accepted from it. */
  isEncrypted?: true;
  /** UDP port of WireGuard, if packets to the host use it. */
  wireguardPort?: number;
  /** With encryption: MTU of the route to the host. */
  linkMtu?: number;
}

/** The settings, routes and neighbours of this host, from which a path is chosen. */
export interface View {
  routing: Routing;
  /** Whether BPF programs, and not the VXLAN device, add and remove the tunnel headers for a host. */
  skipsDevice: (address: string, segment: Segment) => boolean;
  uplinks: readonly Link[];
  routeTo: (address: string) => Route | undefined;
  neighbours: readonly Neighbour[];
}

/** Bytes that VXLAN adds to an IP packet: IP, UDP, VXLAN and Ethernet header. */
const VXLAN_BYTES = { 4: 50, 6: 70 } as const;
/** Bytes that WireGuard adds: IP, UDP and its own header, and the tag. */
const WIREGUARD_BYTES = { 4: 60, 6: 80 } as const;
/** WireGuard pads packets to a multiple of this. */
const BLOCK = 16;
/** Bytes of the IPv6 and GRE header inside WireGuard. */
const INNER_HEADER_BYTES = 48;
export const DEFAULT_MTU = 1500;
export const NO_MAC = '00:00:00:00:00:00';
export const NO_ADDRESS = '::';

/** Returns the largest packet of a container that WireGuard carries to a host without fragmentation. */
export function encryptedMtu(linkMtu: number, address: string | undefined): number {
  const room = linkMtu - WIREGUARD_BYTES[address === undefined ? 4 : ipFamily(address)];
  return room - (room % BLOCK) - INNER_HEADER_BYTES;
}

/** Returns the number of bytes that VXLAN adds to packets to a host with this address. */
export function tunnelBytes(address: string | undefined): number {
  return VXLAN_BYTES[address === undefined ? 4 : ipFamily(address)];
}

/**
 * Returns the unencrypted path to a host: native routing if both hosts have that setting and share an Ethernet segment,
 * otherwise VXLAN.
 */
export function pathTo(host: HostFacts, view: View): HostPath {
  const { address, routing } = host;
  const route = view.routeTo(address);
  const uplink = view.uplinks.find(({ index }) => index === route?.ifindex);
  const mtu = route?.mtu ?? uplink?.mtu ?? DEFAULT_MTU;
  const segment = route && uplink && segmentTo(host, { route, uplink, neighbours: view.neighbours });
  const path = { address, ownAddress: route?.source, segment };
  const tunnel = throughTunnel({ ...path, mtu: mtu - tunnelBytes(address) }, view);
  if (view.routing === 'vxlan' && routing === 'vxlan') return tunnel;
  if (view.routing !== routing) return { ...tunnel, reason: `its --routing is ${routing}` };
  if (segment === undefined) return { ...tunnel, reason: 'it is not on the same Ethernet segment' };
  return { ...path, routing, mtu };
}

/** Returns the path to a host through WireGuard, which looks up the route itself. */
export function encryptedPathTo({ address }: HostFacts, view: View): HostPath {
  const route = view.routeTo(address);
  const mtu = route?.mtu ?? view.uplinks.find(({ index }) => index === route?.ifindex)?.mtu ?? DEFAULT_MTU;
  return {
    address,
    ownAddress: route?.source,
    routing: 'vxlan',
    mtu: encryptedMtu(mtu, address),
    linkMtu: mtu,
  };
}

/**
 * Returns a VXLAN path. If it has a `segment`, the BPF programs add the tunnel headers. Otherwise packets use the
 * kernel's VXLAN device, which looks up the route itself.
 *
 * If the tunnel's MTU is below IPv6's minimum, large packets must be fragmented, which needs that device. All packets
 * then use it, so that a small last fragment does not overtake the others.
 */
function throughTunnel(path: Omit<HostPath, 'routing'>, { skipsDevice }: View): HostPath {
  const { address, segment, mtu } = path;
  const isUsed = segment !== undefined && mtu >= IPV6_MTU && skipsDevice(address, segment);
  return { ...path, routing: 'vxlan', segment: isUsed ? segment : undefined };
}

/**
 * Returns the Ethernet segment that this host shares with another one. Returns undefined if there is none, or if
 * another machine answers for that host, as with proxy ARP.
 */
function segmentTo(
  { address, links }: HostFacts,
  { route, uplink, neighbours }: { route: Route; uplink: Link; neighbours: readonly Neighbour[] },
): Segment | undefined {
  const { index: ifindex, framed, mac: ownMac } = uplink;
  const mac = links.find(({ addresses }) => addresses.includes(address))?.mac;
  // `framed` is false for a device without Ethernet headers, such as that of a VPN.
  if (!framed || route.gateway !== undefined || mac === undefined) return undefined;
  const found = neighbours.find((each) => each.ifindex === ifindex && each.address === address)?.mac;
  return found && found !== mac ? undefined : { ifindex, mac, ownMac };
}
