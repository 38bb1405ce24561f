/** Tells the kinds of entries and peers apart that learning treats differently. */
import { tryAddress } from '../../base/core/index.ts';
import { internetHas, isPeerName, isPublicAddress, type Site, splitItem } from '../../policy/index.ts';

export const INTERNET = 'internet';
/** Allows the lookup of every name. A list with this entry has no DNS names, which would limit it to its own DNS servers. */
export const ALL_LOOKUPS = 'world:53';

export const isInternet = (entry: string): boolean => splitItem(entry).peer === INTERNET;

/** Whether the peer of an entry is a DNS name, or a pattern of names. */
export function isDnsEntry(entry: string): boolean {
  const { peer } = splitItem(entry);
  return peer === '*' || isPeerName(peer.replaceAll(/\*+/g, 'x'));
}

/** Whether an entry is for a port of a protocol, such as `tcp`. One without a port is for all. */
export function hasPort(entry: string, port: number, protocol: string | undefined): boolean {
  const written = splitItem(entry);
  const [first = 0, last = first] = written.port?.split('-').map(Number) ?? [0, Infinity];
  return first <= port && port <= last && [undefined, protocol].includes(written.protocol);
}

/** Returns the address of a peer such as `[2001:db8::1]`, if it is a public one. */
function publicAddress(peer: string): string | undefined {
  const address = tryAddress(peer.replace(/^\[(.*)\]$/, '$1'));
  return address !== undefined && isPublicAddress(address) ? address : undefined;
}

/** Whether a peer is a public address, and not one of the site's own. */
export function isPublicPeer(peer: string, site: Site = []): boolean {
  return site.length > 0 ? isInInternet(peer, site) : publicAddress(peer) !== undefined;
}

/** Whether allowing `internet` allows a peer. Without `site`, it has only IPv4. */
export function isInInternet(peer: string, site: Site = []): boolean {
  const address = publicAddress(peer);
  return address !== undefined && (!address.includes(':') || internetHas(address, site));
}
