/**
 * With encryption turned on, the packets between the containers of two hosts go through WireGuard. This file chooses,
 * for each other host, which WireGuard device of this host and which of that host's public keys to use. It also derives
 * the addresses that packets have inside WireGuard from the keys. Pure functions; hosts.ts writes the result to BPF
 * maps.
 *
 * The cluster's keys can be rotated, and the keys of one rotation are a "generation". Each host has two WireGuard
 * devices, one for even and one for odd generations, so that the old and the new keys both work during a rotation.
 */
import { parseAddress } from '../../../base/core/index.ts';
import type { HostFacts, HostKey } from './host-path.ts';

/** A WireGuard device of this host that works. */
export interface WireguardDevice extends HostKey {
  ifindex: number;
  /** Public keys of the peers with which it has completed a handshake. */
  connected: ReadonlySet<string>;
}

export interface EncryptionState {
  /** `optional`: packets are sent in the clear until the first handshake. `required`: never, and none are accepted. */
  mode: 'off' | 'optional' | 'required';
  /** The oldest generation first. Packets from them are accepted in every mode. */
  devices: readonly WireguardDevice[];
}

/** The key of another host. */
export interface PeerKey extends HostKey {
  host: string;
  address: string;
}

export interface EncryptedPath {
  device: WireguardDevice;
  publicKey: string;
}

/** UDP port of the first device, as in bpf/lib/overlay/wireguard.h. */
const PORT = 8473;
export const PUBLIC_KEY = /^[A-Za-z0-9+/]{42}[AEIMQUYcgkosw048]=$/;

/** Returns name and UDP port of the device for a generation of keys. Generations alternate between two devices. */
export function wireguardDevice(generation: number): { name: string; port: number } {
  return { name: `weir-wg${generation % 2}`, port: PORT + (generation % 2) };
}

export const WIREGUARD_DEVICES = [0, 1].map((generation) => wireguardDevice(generation).name);

/** Returns the number that stands for a key in the headers of packets: the key's first four bytes. */
export function publicKeyNumber(publicKey: string): number {
  return Buffer.from(publicKey, 'base64').readUInt32BE();
}

/** Returns the addresses that packets have inside WireGuard if they are from or for the host with this key. */
export function allowedIps(publicKey: string): string[] {
  return innerAddresses(publicKeyNumber(publicKey));
}

/**
 * Returns the addresses of `allowedIps` from the number of a key. The text is canonical, so it can be compared with
 * what `wg` prints.
 */
export function innerAddresses(number: number): string[] {
  const bytes = Buffer.alloc(4);
  bytes.writeUInt32BE(number);
  return [
    `${bytes.join('.')}/32`,
    `${parseAddress(`fd77:6569::${bytes.toString('hex', 0, 2)}:${bytes.toString('hex', 2)}`)}/128`,
  ];
}

/**
 * Returns the keys of all hosts, without invalid ones. Packets identify a key only by its number (`publicKeyNumber`),
 * so two keys with the same number are both left out.
 */
export function listPeerKeys(hosts: ReadonlyMap<string, HostFacts>): PeerKey[] {
  const keys = [...hosts]
    .flatMap(([host, { address, encryption }]) =>
      (encryption?.keys ?? []).map((key) => ({ ...key, host, address })),
    )
    .filter(({ publicKey }) => PUBLIC_KEY.test(publicKey));
  const counts = new Map<number, number>();
  for (const number of keys.map(({ publicKey }) => publicKeyNumber(publicKey)))
    counts.set(number, (counts.get(number) ?? 0) + 1);
  return keys.filter(({ publicKey }) => counts.get(publicKeyNumber(publicKey)) === 1);
}

/**
 * Returns the WireGuard device and key for each host whose packets are encrypted, by the host's name. A newer key is
 * used only after its first handshake, which proves that the other host accepts it.
 */
export function encryptedPaths(
  keys: readonly PeerKey[],
  { mode, devices }: EncryptionState,
): Map<string, EncryptedPath> {
  const paths = new Map<string, EncryptedPath>();
  for (const device of mode === 'off' ? [] : devices)
    for (const { host, generation, publicKey } of keys) {
      // If encryption is required, there is no unencrypted path, so the oldest key is used even without a handshake.
      const isUsable = device.connected.has(publicKey) || (mode === 'required' && !paths.has(host));
      if (generation === device.generation && isUsable) paths.set(host, { device, publicKey });
    }
  return paths;
}
