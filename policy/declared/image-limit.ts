/**
 * Limits the size of a `weir.ingress` or `weir.egress` label that comes from an image. All containers of a host share
 * one policy map in the datapath, and an untrusted image must not be able to fill it.
 */
import { cidrContains, parseCidr } from '../../base/core/index.ts';
import { itemPortSets } from '../resolve/item-ports.ts';
import type { EgressItem } from '../rule.ts';
import type { PeerItem } from './peer-text.ts';

/**
 * @limit policy | entries of the datapath's policy map that a `weir.ingress` or `weir.egress` label in an image may
 * need: about one for each peer, protocol and port, and several for a range of ports | The image's label is read as
 * `none`, so it allows no connection in that direction.
 */
const MAX_ENTRIES = 256;
/**
 * The limit for a list to which `withListedNames` has added the checks of server names. It is higher, because that step
 * splits a DNS name without a port: ports 80 and 443 get the checks, and the ranges around them need about 60 entries.
 */
const MAX_SPLIT_ENTRIES = 2560;

/** `internet` has a range for each address family, and may contain all other ranges of its list. */
const INTERNET_PEERS = 2;

/** Whether the items of a list need too many entries after `withListedNames`. */
export function isTooLargeWhenSplit(items: readonly EgressItem[]): boolean {
  return items.reduce((sum, item) => sum + itemPortSets(item).length, 0) > MAX_SPLIT_ENTRIES;
}

/** Whether a list needs more entries than an image may use, if each of its peers has one identity. */
export function isTooLarge(items: readonly PeerItem[]): boolean {
  if (items.length > MAX_ENTRIES) return true;
  const ranges = items.flatMap(({ cidr }) => (cidr === undefined ? [] : parseCidr(cidr)));
  const entries = items.map(({ cidr, entity, toPorts = [], icmps = [] }) => {
    const outer = cidr === undefined ? undefined : parseCidr(cidr);
    // The ports of a range need entries again for each range inside it.
    const inside = outer === undefined ? 1 : ranges.filter((range) => cidrContains(outer, range)).length;
    const peers = entity === 'internet' ? INTERNET_PEERS + ranges.length : inside;
    return peers * Math.max(1, itemPortSets({ toPorts, icmps }).length);
  });
  return entries.reduce((sum, count) => sum + count, 0) > MAX_ENTRIES;
}
