/** Writes the ways to other hosts to the maps. */
import { ConfigFlag, NodeFlag } from '../../../bpf/index.ts';
import type { Maps } from '../../../bpf/index.ts';
import { publicKeyNumber } from './encrypted-ways.ts';
import type { EncryptedWay, EncryptionState, PeerKey } from './encrypted-ways.ts';
import { isMeshHost } from './mesh-ways.ts';
import { NO_ADDRESS, NO_MAC, type Way } from './way.ts';

interface Ways {
  /** By the name of the host, as `encrypted`. */
  ways: ReadonlyMap<string, Way>;
  encrypted: ReadonlyMap<string, EncryptedWay>;
  keys: readonly PeerKey[];
  mode: EncryptionState['mode'];
}

/** Writes in such an order that no packet is lost, and that NODE_ENCRYPTED is never set while the clear is accepted. */
export function writeWays(
  maps: Pick<Maps, 'config' | 'node' | 'nodeKey' | 'wireguard'>,
  { ways, encrypted, keys, mode }: Ways,
): void {
  maps.nodeKey.replace(keys.map(({ publicKey, address }) => [publicKeyNumber(publicKey), address]));
  const wireguard = [...ways].flatMap(([name, { address }]) => {
    const way = encrypted.get(name);
    return way === undefined ? [] : [[address, wireguardEntry(way)] as const];
  });
  for (const [address, entry] of wireguard) maps.wireguard.set(address, entry);
  if (mode === 'required') requireEncryption(maps.config, true);
  maps.node.replace(
    [...ways.values()].map((way) => [way.address, nodeEntry(way)]),
    isOwn,
  );
  if (mode !== 'required') requireEncryption(maps.config, false);
  maps.wireguard.replace(wireguard, isOwn);
}

function isOwn(host: string): boolean {
  return !isMeshHost(host);
}

function wireguardEntry({ device, publicKey }: EncryptedWay): Parameters<Maps['wireguard']['set']>[1] {
  return { ifindex: device.ifindex, number: publicKeyNumber(publicKey), ownNumber: publicKeyNumber(device.publicKey) };
}

function nodeEntry(way: Way): Parameters<Maps['node']['set']>[1] {
  const { address, ownAddress = NO_ADDRESS, routing, segment, isEncrypted, wireguardPort } = way;
  const { ifindex = 0, mac = NO_MAC, ownMac = NO_MAC } = segment ?? {};
  const flags =
    (routing === 'native' ? NodeFlag.NODE_NATIVE : 0) |
    (isEncrypted ? NodeFlag.NODE_ENCRYPTED : 0) |
    (wireguardPort === undefined ? 0 : NodeFlag.NODE_WIREGUARD);
  // without a key, no packet fits the fast path; the slow path reports the drop
  const mtu = isEncrypted && wireguardPort === undefined ? 0 : way.mtu;
  return { address, ownAddress, flags, ifindex, mtu, mac, ownMac };
}

function requireEncryption(config: Maps['config'], isRequired: boolean): void {
  const current = config.get(0);
  if (current === undefined) return;
  const others = current.flags & ~ConfigFlag.CONFIG_ENCRYPTED;
  const flags = isRequired ? others | ConfigFlag.CONFIG_ENCRYPTED : others;
  if (flags !== current.flags) config.set(0, { ...current, flags });
}
