/**
 * Explains a denied connection with a container of another, connected cluster, if the user's label was probably meant
 * to allow it.
 *
 * For example, the item `db:5432` selects only containers of this cluster. If `db` of the cluster `east` was denied,
 * the hint is to add `db@east:5432`. If the item is right, but the two containers share no network, the hint says that.
 * denial-hint.ts calls this file.
 */
import { cidrContains, cidrsOverlap, parseCidr } from '../../base/core/index.ts';
import { CLUSTER_LABEL, labelledCluster, NETWORK_LABEL } from '../../base/identity/index.ts';
import { isNetworkName } from '../parse/selector.ts';
import { LabelIndex } from '../resolve/label-index.ts';
import { Selector } from '../resolve/selector.ts';
import { validItem } from './item-spelling.ts';
import type { PeerItem } from './peer-text.ts';
import type { RuleMistake } from './rule-mistake.ts';

export interface DeniedEnds {
  /** The destination port; undefined for a DNS query. */
  port: number | undefined;
  /** The labels of the client's identity, or of the server's if the client is in another cluster. */
  labels: readonly string[];
  /** The labels of the peer that the rules have denied. */
  peer?: readonly string[] | undefined;
  peerAddress?: string | undefined;
}

/** An item that would select the peer, and the reason why the item as written does not. */
type Correction = [meant: string, cause: string];

const ADDRESS = /^(\[[^\]]*\]|[\d.]+)(\/\d+)?/;
const CLUSTER_WORD = new RegExp(String.raw`(?<=${CLUSTER_LABEL}=|^[^\s]*@)[-\w.]+`);
const PRIVATE = ['10.0.0.0/8', '100.64.0.0/10', '172.16.0.0/12', '192.168.0.0/16', 'fc00::/7'].map(parseCidr);

/**
 * Returns why an item does not allow a denied container of another cluster. `items` are all items of the rule. If one of
 * them selects the peer, the others get no hint.
 */
export function missingCluster(
  item: string,
  items: readonly string[],
  ends: DeniedEnds,
): RuleMistake | undefined {
  const cluster = labelledCluster(ends.peer ?? []);
  if (cluster === undefined) return undefined;
  if (selects(item, ends))
    return items.some((each) => allows(each, ends))
      ? undefined
      : {
          message: `the container of cluster ${cluster} is on no common network`,
          hint: networkHint(item, ends),
        };
  const [meant, cause] = findCorrections(item, cluster, ends).find(([each]) => selects(each, ends)) ?? [];
  if (meant === undefined || cause === undefined || items.some((each) => selects(each, ends)))
    return undefined;
  return allows(meant, ends)
    ? { message: cause, hint: `add ${meant}` }
    : { message: `${cause}, and the container is on no common network`, hint: networkHint(meant, ends) };
}

/** Returns the items that the user may have meant, in the order in which to try them. The caller checks which one fits. */
function findCorrections(item: string, cluster: string, ends: DeniedEnds): Correction[] {
  const clusterPeer = `${CLUSTER_LABEL}=${cluster}`;
  const cidr = validItem(item)?.cidr;
  if (cidr !== undefined)
    return mayContain(cidr, ends.peerAddress)
      ? [[item.replace(ADDRESS, clusterPeer), `addresses never match containers of cluster ${cluster}`]]
      : [];
  const label = item.replace(new RegExp(String.raw`@${cluster}(?=[:/\s]|$)`, 'i'), '');
  const extended = [
    /^cluster(?=[:/]|$)/.test(item)
      ? item.replace('cluster', clusterPeer)
      : item.replace(/^[-\w.]+(?=[:/\s]|$)/, `$&@${cluster}`),
    `${clusterPeer}+${item}`,
    `${clusterPeer}+${label}`,
  ].map((meant): Correction => [meant, `it does not include cluster ${cluster}`]);
  const word = CLUSTER_WORD.exec(item)?.[0];
  return word === undefined
    ? extended
    : [...extended, [item.replace(CLUSTER_WORD, cluster), `it names ${word}, not cluster ${cluster}`]];
}

/**
 * Whether a CIDR may contain the peer's address. A trace has no address; any private range then counts, as usual for
 * containers.
 */
function mayContain(cidr: string, address: string | undefined): boolean {
  const range = parseCidr(cidr);
  return address === undefined
    ? PRIVATE.some((each) => cidrsOverlap(each, range))
    : cidrContains(range, address);
}

/** Returns a hint that names the peer's network. The other cluster chooses these names, so only valid ones are used. */
function networkHint(item: string, ends: DeniedEnds): string {
  const meant = [...LabelIndex.of(ends.peer ?? []).networks]
    .filter(isNetworkName)
    .map((network) => `${NETWORK_LABEL}=${network}+${item}`)
    .find((each) => allows(each, ends));
  return meant === undefined ? 'connect both to mesh networks of the same name' : `add ${meant}`;
}

/** Whether an item matches the peer's labels and the port, even if the two containers share no network. */
function selects(item: string, ends: DeniedEnds): boolean {
  return matchingSelectors(item, ends).length > 0;
}

/** Whether an item `selects` the peer and also reaches it: the two share a network, or the item names one. */
function allows(item: string, ends: DeniedEnds): boolean {
  const own = LabelIndex.of(ends.labels).networks;
  const isShared = [...LabelIndex.of(ends.peer ?? []).networks].some((network) => own.has(network));
  return matchingSelectors(item, ends).some(({ namesNetwork }) => namesNetwork || isShared);
}

function matchingSelectors(item: string, { peer = [], port = 0 }: DeniedEnds): Selector[] {
  const parsed = validItem(item);
  if (parsed === undefined || !hasPort(parsed, port)) return [];
  const { endpoints = [], orInCluster = [] } = parsed;
  return [...endpoints, ...orInCluster]
    .map((each) => new Selector(each))
    .filter((each) => each.matchesLabels(peer));
}

function hasPort({ toPorts: [rule] = [] }: PeerItem, port: number): boolean {
  return (
    rule?.ports.some(
      ({ port: first, endPort = Number(first) }) =>
        first === '0' || (Number(first) <= port && port <= endPort),
    ) ?? true
  );
}
