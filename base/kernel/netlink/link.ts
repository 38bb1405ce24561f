/**
 * Encodes and decodes links, which are network devices, for rtnetlink (struct ifinfomsg and IFLA_*). netlink.ts sends
 * these messages to the kernel, to do what `ip link` does.
 */
import {
  bytes,
  decodeAttributes,
  ifDefined,
  macBytes,
  macText,
  nested,
  readNested,
  readText,
  readU32,
  text,
  u16be,
  u32,
  u8,
  withoutUndefined,
} from './attribute.ts';

export const RTM_LINK = { create: 16, delete: 17, get: 18, set: 19 } as const;

const IFLA = {
  address: 1,
  name: 3,
  mtu: 4,
  link: 5,
  master: 10,
  info: 18,
  families: 26,
  namespaceFd: 28,
  group: 27,
  filter: 29,
  peerNamespace: 37,
  gsoSegments: 40,
  gsoSize6: 41,
  gsoSize4: 63,
} as const;
/**
 * Only these attributes are decoded, because the kernel sends about forty, and a host has a link for each container.
 */
const DECODED: ReadonlySet<number> = new Set(Object.values(IFLA));
/** RTEXT_FILTER_SKIP_STATS: the kernel does not add up the link's counters of all CPUs. */
const WITHOUT_COUNTERS = 8;
const INFO = { kind: 1, data: 2 } as const;
const VETH_PEER = 1;
const VXLAN = { learning: 7, port: 15, udpZeroChecksum6Rx: 20, collectMetadata: 25 } as const;
const IFF = { up: 0x1, loopback: 0x8, noArp: 0x80, lowerUp: 0x10000 } as const;
const ARPHRD_ETHER = 1;
const AF_INET6 = 10;
const ADDRESS_GENERATION = 8; // IFLA_INET6_ADDR_GEN_MODE
const GENERATE_NONE = 1;

export interface Link {
  index: number;
  name: string;
  /** The MAC address. It is empty for links without one, such as tunnels. */
  mac: string;
  /** Whether packets have an Ethernet header, which those of WireGuard, TUN and PPP lack. */
  framed: boolean;
  mtu: number;
  /** Whether it is administratively up. */
  up: boolean;
  /** Whether a cable is connected, or the peer of a veth is up. */
  carrier: boolean;
  loopback: boolean;
  /** "veth", "bridge", "vxlan"…; undefined for hardware. */
  kind?: string;
  /** Index of the bridge it is a port of. */
  master?: number;
  /** For a veth, the index of its peer in the peer's network namespace. */
  peerIndex?: number;
  /** For a veth whose peer is in another network namespace, the number of that namespace (`Netlink.namespaceNumber`). */
  peerNamespace?: number;
  /** The number of its group, unless that is the default one. */
  group?: number;
  /** For a VXLAN device, the UDP port on which it receives. */
  vxlanPort?: number;
  /** Maximum number of packets in one GSO segment. */
  gsoSegments?: number;
}

/** Limits of GSO segments, which TCP passes to the link in one piece (generic segmentation offload). */
export interface GsoLimits {
  /** The most bytes in a segment. */
  size: number;
  /** The most packets on the wire that a segment becomes. */
  segments: number;
}

/** Fields for creating or changing a link. */
export interface LinkFields {
  index?: number;
  name?: string;
  mac?: string;
  mtu?: number;
  master?: number;
  /** The number of the link's group. Links of the same group can be deleted together. */
  group?: number;
  /** Descriptor of the network namespace that the link moves to. */
  namespaceFd?: number;
  up?: boolean;
  kind?: string;
  gso?: GsoLimits;
}

function header(index: number, up?: boolean): Buffer {
  const head = Buffer.alloc(16); // family, type, index, flags, change mask
  head.writeInt32LE(index, 4);
  if (up !== undefined) {
    head.writeUInt32LE(up ? IFF.up : 0, 8);
    head.writeUInt32LE(IFF.up, 12);
  }
  return head;
}

function fields({ name, mac, mtu, master, group, namespaceFd, gso }: LinkFields): Buffer[] {
  return [
    ifDefined(name, (value) => text(IFLA.name, value)),
    ifDefined(mac, (value) => bytes(IFLA.address, macBytes(value))),
    ifDefined(mtu, (value) => u32(IFLA.mtu, value)),
    ifDefined(master, (value) => u32(IFLA.master, value)),
    ifDefined(group, (value) => u32(IFLA.group, value)),
    ifDefined(namespaceFd, (value) => u32(IFLA.namespaceFd, value)),
    ifDefined(gso, ({ size, segments }) =>
      Buffer.concat([u32(IFLA.gsoSize6, size), u32(IFLA.gsoSize4, size), u32(IFLA.gsoSegments, segments)]),
    ),
  ];
}

export function encodeLink(link: LinkFields): Buffer {
  const kind = ifDefined(link.kind, (value) => nested(IFLA.info, text(INFO.kind, value)));
  return Buffer.concat([header(link.index ?? 0, link.up), ...fields(link), kind]);
}

/** Encodes a request for one link, for those of a kind, or for all. */
export function encodeLinkFilter(link: Pick<LinkFields, 'index' | 'name' | 'kind'>): Buffer {
  return Buffer.concat([encodeLink(link), u32(IFLA.filter, WITHOUT_COUNTERS)]);
}

/** Encodes a veth pair. One request creates both ends with their MAC and MTU. */
export function encodeVeth(host: LinkFields, peer: LinkFields): Buffer {
  const other = nested(VETH_PEER, header(0), ...fields(peer));
  const info = nested(IFLA.info, text(INFO.kind, 'veth'), nested(INFO.data, other));
  return Buffer.concat([header(0), ...fields(host), info]);
}

/**
 * Encodes a VXLAN device that takes remote address and VNI from the metadata of each packet. It resolves no MAC addresses:
 * frames to all destinations have that of the device.
 */
export function encodeVxlan(link: LinkFields, port: number): Buffer {
  const { learning, port: portField, collectMetadata, udpZeroChecksum6Rx } = VXLAN;
  const data = nested(
    INFO.data,
    u8(learning, 0),
    u16be(portField, port),
    u8(collectMetadata, 1),
    u8(udpZeroChecksum6Rx, 1),
  );
  const info = nested(IFLA.info, text(INFO.kind, 'vxlan'), data);
  const head = header(0);
  head.writeUInt32LE(IFF.noArp, 8);
  head.writeUInt32LE(IFF.noArp, 12);
  return Buffer.concat([head, ...fields(link), info]);
}

/** Encodes a request to create no IPv6 link-local address when the link is set up. */
export function encodeNoLinkLocal(index: number): Buffer {
  const mode = nested(AF_INET6, u8(ADDRESS_GENERATION, GENERATE_NONE));
  return Buffer.concat([header(index), nested(IFLA.families, mode)]);
}

const ONLY_NAME: ReadonlySet<number> = new Set([IFLA.name]);

/** Returns name and index of a link, several times faster than `decodeLink`; undefined for invalid messages. */
export function decodeLinkIndex(payload: Buffer): [name: string, index: number] | undefined {
  if (payload.length < 16) return undefined;
  return [
    readText(decodeAttributes(payload.subarray(16), ONLY_NAME), IFLA.name) ?? '',
    payload.readInt32LE(4),
  ];
}

/** Returns undefined for invalid messages. */
export function decodeLink(payload: Buffer): Link | undefined {
  if (payload.length < 16) return undefined;
  const flags = payload.readUInt32LE(8);
  const found = decodeAttributes(payload.subarray(16), DECODED);
  const info = readNested(found, IFLA.info);
  const kind = readText(info, INFO.kind);
  const vxlanPort =
    kind === 'vxlan' ? readNested(info, INFO.data).get(VXLAN.port)?.readUInt16BE() : undefined;
  const master = readU32(found, IFLA.master);
  const peerIndex = kind === 'veth' ? readU32(found, IFLA.link) : undefined;
  return {
    index: payload.readInt32LE(4),
    name: readText(found, IFLA.name) ?? '',
    mac: macText(found.get(IFLA.address) ?? []),
    framed: payload.readUInt16LE(2) === ARPHRD_ETHER,
    mtu: readU32(found, IFLA.mtu) ?? 0,
    up: (flags & IFF.up) !== 0,
    carrier: (flags & IFF.lowerUp) !== 0,
    loopback: (flags & IFF.loopback) !== 0,
    ...withoutUndefined({
      kind,
      master,
      peerIndex,
      peerNamespace: readU32(found, IFLA.peerNamespace),
      group: readU32(found, IFLA.group) || undefined,
      vxlanPort,
      gsoSegments: readU32(found, IFLA.gsoSegments),
    }),
  };
}
