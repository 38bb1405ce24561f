/** Keeps the addresses of other clusters from taking what this cluster needs. */
import { isMeshIdentity } from '../../base/identity/index.ts';
import type { MeshOptions } from './options.ts';

/**
 * @limit cluster | percent of the ipcache for containers of other clusters | Further ones are not reachable, and status
 * warns. | bpf-map-size: ipcache=N
 */
const MESH_PERCENT = 50;

/** Returns a function that throws an error unless the datapath can have a further address of another cluster. */
export function admitting(
  { datapath: { ipcache, object } }: Pick<MeshOptions, 'datapath'>,
  imported: ReadonlyMap<string, unknown>,
): (address: string) => void {
  const { maps } = object;
  const room = Math.floor((maps.ipcache.map.maxEntries * MESH_PERCENT) / 100);
  return (address) => {
    const { host, nodes } = ipcache.sources;
    const identity = ipcache.identityOf(address);
    const isUsed = identity !== 0 && !isMeshIdentity(identity);
    if (
      isUsed ||
      maps.endpoint.get(address) !== undefined ||
      host.includes(address) ||
      nodes.some((node) => node.address === address)
    )
      throw new Error('this cluster uses the address');
    if (imported.size >= room)
      throw new Error(
        `other clusters have more than their ${room} entries of the ipcache; increase --bpf-map-size`,
      );
    ipcache.requireSpaceForNamed([address]);
  };
}
