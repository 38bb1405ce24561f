/** Names the clients of a port of the host with few peers. */
import { ipFamily, prefixAround } from '../../base/core/index.ts';
import { CLIENTS_PER_RANGE, privateRangeAround } from '../../observe/index.ts';

/** The clients of one private range, or of the internet, get at most so many peers. */
const MAX_PEERS = 16;
const SUBNET = { 4: 24, 6: 64 } as const;
export const WORLD = 'world';

export interface HostPeer {
  /** An address, a CIDR or `world`. */
  text: string;
  /** How many clients it stands for. With more than one, it also allows others. */
  clients: number;
}

function groupAddresses(addresses: readonly string[], keyOf: (address: string) => string): [string, string[]][] {
  const groups = new Map<string, string[]>();
  for (const address of addresses) {
    const key = keyOf(address);
    (groups.get(key) ?? groups.set(key, []).get(key)!).push(address);
  }
  return [...groups];
}

function peersIn(range: string, addresses: readonly string[]): HostPeer[] {
  if (addresses.length <= MAX_PEERS) return addresses.map((text) => ({ text, clients: 1 }));
  const subnets = groupAddresses(addresses, (address) => prefixAround(address, SUBNET[ipFamily(address)]).text);
  // a full record has lost clients, which may be in other subnets
  if (subnets.length > MAX_PEERS || addresses.length >= CLIENTS_PER_RANGE)
    return [{ text: range, clients: addresses.length }];
  return subnets.map(([subnet, { 0: first = subnet, length }]) => ({
    text: length === 1 ? first : subnet,
    clients: length,
  }));
}

/**
 * Returns addresses, subnets if these are too many, or else the whole range. Clients in private ranges never open a
 * port to the internet. `world` does not include the hosts of the cluster, so these always keep their addresses.
 */
export function toHostPeers(
  addresses: readonly string[],
  isClusterHost: (address: string) => boolean,
): HostPeer[] {
  const hosts = addresses.filter(isClusterHost).map((text) => ({ text, clients: 1 }));
  const others = addresses.filter((address) => !isClusterHost(address));
  const ranges = groupAddresses(others, (address) => privateRangeAround(address) ?? WORLD);
  const peers = ranges.flatMap(([range, inside]) => peersIn(range, inside));
  const world = peers.find(({ text }) => text === WORLD);
  return [...hosts, ...(world === undefined ? peers : [world])];
}
