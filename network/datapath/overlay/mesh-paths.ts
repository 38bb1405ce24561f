/**
 * Tells the BPF programs how to reach the hosts of the other clusters in a mesh. Packets to them always use the
 * WireGuard device `weir-wgmesh`.
 *
 * The paths go into the maps `node` and `wireguard`, like those to this cluster's hosts (hosts.ts). These maps are
 * indexed by a host's address. A host of another cluster gets a synthetic IPv6 address for that, which ends in the
 * "number" of its WireGuard public key, a 32-bit value that stands for the key in packets.
 */
import { addressFromBytes } from '../../../base/core/index.ts';
import { type DatapathObject, type Maps, NodeFlag } from '../../../bpf/index.ts';
import { Netlink } from '../../../base/kernel/index.ts';
import { NO_ADDRESS, NO_MAC } from './host-path.ts';

export const MESH_DEVICE = 'weir-wgmesh';
/** The prefix of the addresses that stand for hosts of other clusters, as in bpf/lib/overlay/node.h. */
const PREFIX = Buffer.from('fd7765696d657368', 'hex');

export interface MeshPath {
  /** The number of that host's key; `ownNumber` is that of this host's key. Both differ for each pair of clusters. */
  number: number;
  ownNumber: number;
  /** Largest packet of a container that needs no fragmentation. */
  mtu: number;
}

/** Returns the address that stands for a host of another cluster. */
export function meshHostKey(number: number): string {
  const bytes = Buffer.concat([PREFIX], 16);
  bytes.writeUInt32BE(number, 12);
  return addressFromBytes(bytes);
}

export function isMeshHost(address: Buffer): boolean {
  return PREFIX.every((byte, at) => address[at] === byte);
}

/**
 * Writes the index of the mesh's WireGuard device to the config map. Call it before the device has peers, or their
 * packets would count as coming from this cluster's hosts.
 */
export function setMeshDevice({ config }: Pick<Maps, 'config'>, mesh: number): void {
  const current = config.get(0);
  if (current !== undefined && current.mesh !== mesh) config.set(0, { ...current, mesh });
}

/**
 * Replaces the paths to hosts of other clusters. Packets to a host without a path are dropped, as are all while there
 * is no device.
 */
export function writeMeshPaths(
  maps: Pick<Maps, 'config' | 'node' | 'wireguard'>,
  paths: readonly MeshPath[],
): void {
  const ifindex = maps.config.get(0)?.mesh ?? 0;
  const hosts = ifindex === 0 ? [] : paths.map((path) => ({ ...path, address: meshHostKey(path.number) }));
  const flags = NodeFlag.NODE_ENCRYPTED | NodeFlag.NODE_WIREGUARD;
  const withoutSegment = { ownAddress: NO_ADDRESS, ifindex: 0, mac: NO_MAC, ownMac: NO_MAC };
  maps.wireguard.replace(
    hosts.map(({ address, number, ownNumber }) => [address, { ifindex, number, ownNumber }]),
    isMeshHost,
  );
  maps.node.replace(
    hosts.map(({ address, mtu }) => [address, { ...withoutSegment, address, flags, mtu }]),
    isMeshHost,
  );
}

/** Removes the mesh's WireGuard device and the paths that use it. Idempotent. */
export async function removeMeshDevice(object: Pick<DatapathObject, 'maps' | 'forget'>): Promise<void> {
  writeMeshPaths(object.maps, []);
  const netlink = Netlink.open();
  try {
    const link = netlink.link(MESH_DEVICE);
    if (link !== undefined) await netlink.deleteLink(link.index);
  } finally {
    netlink.close();
  }
  object.forget(MESH_DEVICE);
  setMeshDevice(object.maps, 0);
}
