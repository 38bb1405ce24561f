/** Writes the ways to hosts of other clusters to the maps, beside those to the hosts of this one. */
import { addressFromBytes } from '../../../base/core/index.ts';
import { type DatapathObject, type Maps, NodeFlag } from '../../../bpf/index.ts';
import { Netlink } from '../../../base/kernel/index.ts';
import { NO_ADDRESS, NO_MAC } from './way.ts';

export const MESH_DEVICE = 'weir-wgmesh';
/** As in bpf/lib/overlay/node.h. */
const PREFIX = Buffer.from('fd7765696d657368', 'hex');

export interface MeshWay {
  /** The numbers of its key and of this host's key, which differ for each pair of clusters. */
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

/** Call it before the device has peers, or else their packets would count as those of this cluster's hosts. */
export function setMeshDevice({ config }: Pick<Maps, 'config'>, mesh: number): void {
  const current = config.get(0);
  if (current !== undefined && current.mesh !== mesh) config.set(0, { ...current, mesh });
}

/** Replaces the ways. Packets to other hosts, and all packets while there is no device, are dropped. */
export function writeMeshWays(
  maps: Pick<Maps, 'config' | 'node' | 'wireguard'>,
  ways: readonly MeshWay[],
): void {
  const ifindex = maps.config.get(0)?.mesh ?? 0;
  const hosts = ifindex === 0 ? [] : ways.map((way) => ({ ...way, address: meshHostKey(way.number) }));
  const flags = NodeFlag.NODE_ENCRYPTED | NodeFlag.NODE_WIREGUARD;
  const plain = { ownAddress: NO_ADDRESS, ifindex: 0, mac: NO_MAC, ownMac: NO_MAC };
  maps.wireguard.replace(
    hosts.map(({ address, number, ownNumber }) => [address, { ifindex, number, ownNumber }]),
    isMeshHost,
  );
  maps.node.replace(
    hosts.map(({ address, mtu }) => [address, { ...plain, address, flags, mtu }]),
    isMeshHost,
  );
}

/** Removes the device and the ways. Idempotent. */
export async function removeMeshDevice(object: Pick<DatapathObject, 'maps' | 'forget'>): Promise<void> {
  writeMeshWays(object.maps, []);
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
