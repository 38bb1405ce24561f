/**
 * If a cluster's etcd is lost, the user runs `weir cluster recover` on one host. That host starts a new etcd from the
 * data that it still has, and the other hosts join again. This file has the command's helpers:
 * - They ask the other hosts whether the old etcd still works, or whether a host belongs to another cluster by now.
 * - They protect the addresses of containers that still run on the other hosts. Each host assigns addresses from its
 *   own slices. A "claim" is the key in etcd that reserves a slice for a host (cluster/claims/claims.ts). These keys
 *   were lost, so they are rebuilt from this host's copy of the others' containers.
 * - They read the revision of the policy that this host's own etcd server has.
 */
import { X509Certificate } from 'node:crypto';
import { cidrContains, parseCidr } from '../../base/core/index.ts';
import { openEtcdMembership, type Store } from '../../base/kvstore/index.ts';
import type { Cluster } from '../cluster.ts';
import { keyPrefix } from '../open-cluster.ts';
import { CONTAINERS } from '../nodes/eviction.ts';
import type { Peer } from '../nodes/peer-channel.ts';
import { type Claim, SHARED } from '../claims/claims.ts';
import { sliceAround } from '../claims/slices.ts';
import { fetchAuthority, fetchRevocation, joinHost, isInOtherCluster } from './join-protocol.ts';
import type { ManagedCluster } from './managed-cluster.ts';
import { decodeToken } from './token.ts';

type Peers = Iterable<readonly [string, Peer]>;

/**
 * Stands in for a host's ID in the claims that a recovery creates for the other hosts. When a host with the claim's
 * name joins again, `takeReserved` replaces it with the real ID.
 */
const RESERVED = 'reserved';
/** Key prefix of the records of other hosts' containers in the local store. "HOST/ADDRESS" follows. */
const COPIES = `cluster/${CONTAINERS}`;

/**
 * Returns claims for the slices in which containers of other hosts have addresses, by key. The recovered cluster starts
 * with these claims, so that it does not assign addresses that those containers still use.
 */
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
  // The revocation request serves as a test, because a host answers it only after it has read from etcd.
  return firstAnswer(peers, (host) => fetchRevocation(host, authority, serialNumber).then(() => true));
}

/**
 * Returns the revision of the policy in this host's member of etcd. That read needs no quorum. Returns 0 if no member
 * answers here, or if the agent is connected and has the policy itself.
 */
export async function storedPolicyRevision({
  cluster,
  managed,
}: {
  cluster: Cluster | undefined;
  managed: ManagedCluster;
}): Promise<number> {
  const { membership } = managed;
  if (cluster === undefined || membership?.etcd === undefined || cluster.store.isConnected === true) return 0;
  const etcd = await openEtcdMembership({ ...cluster.access, urls: [managed.clientUrl(membership.address)] });
  try {
    const [entry] = await etcd.copy(`${keyPrefix(cluster.access)}policy/rules`).catch(() => []);
    return (entry?.value as { revision?: number } | undefined)?.revision ?? 0;
  } finally {
    etcd.close();
  }
}

/**
 * Returns whether a host that is listed in a token still belongs to the token's cluster, and can read its etcd. Throws
 * like `decodeToken`.
 */
export function clusterAnswers(token: string): Promise<boolean> {
  const { hosts, authority } = decodeToken(token);
  const answers = hosts.map(async (host) =>
    // The serial number 0 is a dummy: any answer shows that the host can read etcd.
    fetchRevocation(host, await fetchAuthority(host, authority), '0'),
  );
  return Promise.any(answers).then(
    () => true,
    () => false,
  );
}

/** Returns the name of a host that belongs to another cluster now, if there is one. */
export function hostInOtherCluster(peers: Peers, authority: string): Promise<string | undefined> {
  return firstAnswer(peers, (host) => isInOtherCluster(host, authority));
}

/**
 * Runs `test` on the join servers of all hosts at once. Returns the name of the first host for which it resolves to true.
 */
function firstAnswer(peers: Peers, test: (host: string) => Promise<boolean>): Promise<string | undefined> {
  const names = [...peers].map(async ([name, { address }]) => {
    if (await test(joinHost(address))) return name;
    throw new Error('not this host');
  });
  return Promise.any(names).catch(() => undefined);
}
