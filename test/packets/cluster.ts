/** A cluster for tests. Another host on the uplink's segment has a container on the network of `web`. */
import { ConfigFlag, EndpointFlag, IpcacheFlag, NodeFlag } from '../../bpf/index.ts';
import type { IpcacheEntry, Node } from '../../bpf/index.ts';
import type { Cast } from '../support/cast.ts';
import { Packet } from '../support/packet.ts';
import type { Where } from './case.ts';
import { OTHER_HOST } from './other-host.ts';
import type { Rig } from './rig.ts';

export const IDENTITY = { host: 1, world: 2, unmanaged: 3, node: 6, relay: 8, away: 1010 } as const;
export const TUNNEL_PORT = 8472;
/** The numbers of the WireGuard keys of this host and the other one. */
export const KEYS = { from: 0x01020304, to: 0x05060708 } as const;
/** The rig's second device stands for the VXLAN device. */
const VXLAN = 'bridge';
export const toVxlan: Where = { program: 'to_overlay', device: VXLAN };

export function fromVxlan(host: string, identity: number): Where {
  return { program: 'from_overlay', device: VXLAN, metadata: { tunnel: { host, identity } } };
}

/** Writes the entry of one address to the ipcache. */
export function setAddress(rig: Rig, address: string, entry: Partial<IpcacheEntry>): void {
  const plain = { identity: 0, flags: 0, network: 0, tunnel: '::', range: 0, announced: 0, groups: [] };
  rig.maps.ipcache.set({ prefixLength: 128, address }, { ...plain, ...entry });
}

/** Returns a segment whose first TCP option announces a maximum segment size. */
export function withMss(segment: Packet, size: number): Packet {
  return segment.tcp({ headerLength: 24 }).payload(Buffer.from([2, 4, size >> 8, size & 0xff]));
}

export function requireEncryption(rig: Rig): void {
  rig.setFlags(ConfigFlag.CONFIG_ENCRYPTED);
}

/** `hosts` has the address family of the tunnel. */
export function clusterOf({ family, web, db }: Cast, hosts: Cast) {
  const other = hosts.family === 'IPv4' ? OTHER_HOST.ip : '2001:db8::77';
  const away = family === 'IPv4' ? '10.210.9.5' : 'fd00:210:9::5';
  const macs = { source: OTHER_HOST.mac, destination: hosts.uplink.mac };
  /** Returns a function that writes the cluster, with changes of the way to the other host. */
  const join =
    (change: Partial<Node> = {}) =>
    (rig: Rig): void => {
      rig.configure({ overlay: rig.ifindex(VXLAN) });
      setAddress(rig, other, { identity: IDENTITY.node, tunnel: other });
      const { network, groups } = web;
      const remote = { identity: IDENTITY.away, flags: IpcacheFlag.IPCACHE_REMOTE, tunnel: other };
      setAddress(rig, away, { ...remote, network, groups });
      const own = { ownAddress: hosts.uplink.ip, ownMac: macs.destination, ifindex: rig.ifindex('uplink') };
      rig.maps.node.set(other, { ...own, address: other, mac: macs.source, flags: 0, mtu: 1450, ...change });
      rig.maps.nodeMac.set({ mac: macs.source }, other);
      rig.maps.wireguard.set(other, { ifindex: 98, number: KEYS.to, ownNumber: KEYS.from });
      for (const role of [web, db]) rig.place(role, { flags: EndpointFlag.ENDPOINT_SPANNED });
    };
  return {
    other,
    away,
    /** The Ethernet header of the other host's frames. */
    macs,
    join,
    joinEncrypted: (change: Partial<Node> = {}) =>
      join({ ifindex: 0, flags: NodeFlag.NODE_WIREGUARD | NodeFlag.NODE_ENCRYPTED, ...change }),
    /** Where the packets of the other host's container arrive. */
    fromAway: fromVxlan(other, IDENTITY.away),
    /** Returns a packet with the headers of the tunnel, as the other host sends it. */
    inTunnel: (packet: Packet, identity: number): Packet => {
      const header = Buffer.from([8, 0, 0, 0, 0, 0, 0, 0]);
      header.writeUIntBE(identity, 4, 3);
      return new Packet()
        .ethernet(macs)
        .ip({ source: other, destination: hosts.uplink.ip })
        .udp({ sourcePort: 50000, destinationPort: TUNNEL_PORT, checksum: 0 })
        .payload(Buffer.concat([header, packet.bytes()]));
    },
  };
}
