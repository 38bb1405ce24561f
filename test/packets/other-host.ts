/** Another host of the cluster on the uplink's segment, for tests of authentication. */
import { IpcacheFlag, NodeFlag } from '../../bpf/index.ts';
import type { Endpoint } from '../../bpf/index.ts';
import { CASTS } from '../support/cast.ts';
import type { Rig } from './rig.ts';

export const OTHER_HOST = { ip: '192.0.2.77', mac: '02:88:00:00:00:77' } as const;

/** Writes the way to the host, which raises the epoch. */
export function setPath(rig: Rig, path: 'clear' | 'encrypted'): void {
  const { ip, mac } = OTHER_HOST;
  const { uplink } = CASTS[0];
  const flags = NodeFlag.NODE_NATIVE | (path === 'encrypted' ? NodeFlag.NODE_ENCRYPTED : 0);
  const own = { ownAddress: uplink.ip, ownMac: uplink.mac, ifindex: rig.ifindex('uplink') };
  rig.configure({ overlay: 99 });
  rig.maps.node.set(ip, { ...own, address: ip, mac, flags, mtu: 1500 });
  rig.maps.nodeMac.set({ mac }, ip);
}

/** Gives an address to a container of the host. */
export function placeAway(
  rig: Rig,
  address: string,
  { identity, network, groups }: Pick<Endpoint, 'identity' | 'network' | 'groups'>,
): void {
  const entry = { identity, network, groups, flags: IpcacheFlag.IPCACHE_REMOTE, range: 0, announced: 0 };
  rig.maps.ipcache.set({ prefixLength: 128, address }, { ...entry, tunnel: OTHER_HOST.ip });
}
