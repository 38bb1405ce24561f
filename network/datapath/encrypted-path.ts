/**
 * Tells whether traffic with an address is protected by WireGuard between hosts. Flow events report that, and policy
 * traces and DNS rules need to know whether a peer counts as authenticated. The answers come from the BPF maps, so that
 * they agree with what the BPF programs do.
 *
 * The map `ipcache` says which host an address belongs to (`tunnel`), and the map `node` how packets get to that host.
 * Its keys are IPv6 prefixes, so a length of 128 looks up a single address of either family.
 */
import { IpcacheFlag, type Maps, NodeFlag } from '../../bpf/index.ts';
import { RESERVED } from '../../base/identity/index.ts';

/** Whether an address belongs to another host or a container there, and the path to that host is encrypted. */
export function isEncryptedPath(maps: Pick<Maps, 'ipcache' | 'node'>, address: string): boolean {
  const host = maps.ipcache.get({ prefixLength: 128, address })?.tunnel;
  const flags = host === undefined ? 0 : (maps.node.get(host)?.flags ?? 0);
  return (flags & NodeFlag.NODE_ENCRYPTED) !== 0;
}

/**
 * Whether an address counts as authenticated: its packets either never leave this host or arrive through WireGuard.
 * That holds for this host, for its containers, and for containers of hosts to which the path is encrypted.
 */
export function isAuthenticated(
  maps: Pick<Maps, 'endpoint' | 'bridged' | 'ipcache' | 'node'>,
  address: string,
): boolean {
  if ((maps.endpoint.get(address) ?? maps.bridged.get(address)) !== undefined) return true;
  const { identity, flags = 0 } = maps.ipcache.get({ prefixLength: 128, address }) ?? {};
  if (identity === RESERVED.host) return true;
  return (flags & IpcacheFlag.IPCACHE_REMOTE) !== 0 && isEncryptedPath(maps, address);
}
