/** What a host needs to continue a cluster whose etcd is lost, and what the other hosts need to return to it. */
import { X509Certificate } from 'node:crypto';
import { cidrContains, parseCidr } from '../../base/core/index.ts';
import type { Store } from '../../base/kvstore/index.ts';
import { CONTAINERS } from '../nodes/eviction.ts';
import type { Peer } from '../nodes/peer-channel.ts';
import { type Claim, SHARED } from '../claims/claims.ts';
import { sliceAround } from '../claims/slices.ts';
import { fetchRevocation, joinHost, isInOtherCluster } from './join-protocol.ts';

type Peers = Iterable<readonly [string, Peer]>;

/** Id in a claim that waits for the host of its name. */
const RESERVED = 'reserved';
/** Key prefix of the records of other hosts' containers in the local store. "HOST/ADDRESS" follows. */
const COPIES = `cluster/${CONTAINERS}`;

/** Returns claims for the slices in which containers of other hosts have addresses, by key. */
export async function readReservations(
  local: Store,
  subnets: readonly string[],
): Promise<Map<string, Claim>> {
  const claims = new Map<string, Claim>();
  for (const { key } of await local.list(COPIES)) {
    const [name = '', address = ''] = key.slice(COPIES.length).split('/');
    const subnet = subnets.find((each) => cidrContains(parseCidr(each), address));
    if (subnet !== undefined)
      claims.set(`${SHARED}${subnet} ${sliceAround(subnet, address)}`, { id: RESERVED, name });
  }
  return claims;
}

/** Gives a host that joins the claims that are reserved for its name. */
export async function takeReserved(store: Store, own: Claim): Promise<void> {
  for (const { key, value, revision } of await store.list(SHARED)) {
    const { id, name } = (value ?? {}) as Partial<Claim>;
    if (id === RESERVED && name === own.name) await store.compareAndSwap(key, own, revision);
  }
}

/** Returns the name of a host that can read the data of the cluster, if there is one. */
export function hostWithData(
  peers: Peers,
  { authority, certificate }: { authority: string; certificate: string },
): Promise<string | undefined> {
  const { serialNumber } = new X509Certificate(certificate);
  // a host answers this only after it has read from etcd
  return firstAnswer(peers, (host) => fetchRevocation(host, authority, serialNumber).then(() => true));
}

/** Returns the name of a host that belongs to another cluster now, if there is one. */
export function hostInOtherCluster(peers: Peers, authority: string): Promise<string | undefined> {
  return firstAnswer(peers, (host) => isInOtherCluster(host, authority));
}

function firstAnswer(peers: Peers, test: (host: string) => Promise<boolean>): Promise<string | undefined> {
  const names = [...peers].map(async ([name, { address }]) => {
    if (await test(joinHost(address))) return name;
    throw new Error('not this host');
  });
  return Promise.any(names).catch(() => undefined);
}
