/**
 * A host authenticates to its cluster's etcd with a certificate that is valid for a year. Normally it renews the
 * certificate in time, with the key of the cluster's certificate authority (CA), which is stored in etcd. But if the
 * certificate expires while the agent is off, etcd refuses the host, and the key is out of reach.
 *
 * This file renews such a certificate, by requesting that from another host. A member keeps a copy of the CA's key and
 * renews its certificate itself, because all hosts may have been off.
 */
import { X509Certificate } from 'node:crypto';
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { describeError, HostError, writeDurably } from '../../base/core/index.ts';
import type { Store } from '../../base/kvstore/index.ts';
import { loadSigning } from '../certificates/load.ts';
import { hasExpired } from '../certificates/validity.ts';
import { authorityIn } from './admission.ts';
import { parseHost, joinHost, requestExtension } from './join-protocol.ts';
import type { ManagedCluster } from './managed-cluster.ts';
import { AUTHORITY_KEY_FILE } from './membership.ts';

type Host = Pick<ManagedCluster, 'folder' | 'membership' | 'ownPair'>;

/** The maximum number of hosts that get the request, all at once. */
const ASKED = 6;

/**
 * Copies the CA's key to a file if this host is a member of etcd. That exposes nothing new: etcd's data on the same
 * disk contains the key.
 */
export async function keepAuthorityKey({ folder, membership }: Host, store: Store): Promise<void> {
  const file = join(folder.path, AUTHORITY_KEY_FILE);
  if (membership?.etcd === undefined || existsSync(file)) return;
  await writeDurably(file, (await authorityIn(store)).key);
}

/**
 * Replaces the certificate of this host if it has expired, and returns whether it did. `others` are addresses of hosts.
 * Rejects with HostError CLUSTER_UNREACHABLE.
 */
export async function renewExpired(host: Host, others: readonly string[]): Promise<boolean> {
  const { folder, membership } = host;
  if (membership === undefined) return false;
  const { authority, certificate } = host.ownPair();
  if (!hasExpired(certificate) || hasExpired(authority)) return false;
  const file = join(folder.path, AUTHORITY_KEY_FILE);
  const members = membership.urls.map((url) => parseHost(new URL(url).host).host);
  const asked = [...new Set([...members, ...others])].filter((address) => address !== membership.address);
  const extended = existsSync(file)
    ? await (
        await loadSigning()
      ).extendCertificate({ certificate: authority, key: readFileSync(file, 'utf8') }, certificate)
    : await extendedBy(asked.slice(0, ASKED), { authority, certificate });
  await folder.write(host.membership!, { certificate: extended });
  return true;
}

/** Sends the renewal request to all `addresses` at once, and returns the first usable certificate. */
async function extendedBy(
  addresses: string[],
  { authority, certificate }: Record<'authority' | 'certificate', string>,
): Promise<string> {
  const ask = async (address: string): Promise<string> => {
    const extended = await requestExtension(joinHost(address), authority, certificate);
    if (!new X509Certificate(extended).publicKey.equals(new X509Certificate(certificate).publicKey))
      throw new Error(`${address} has sent the certificate of another host`);
    if (hasExpired(extended))
      throw new Error(`the clocks of ${address} and this host differ by more than a year`);
    return extended;
  };
  try {
    return await Promise.any(addresses.map(ask));
  } catch (error) {
    const reasons = new Set((error as AggregateError).errors.map(describeError));
    throw new HostError('CLUSTER_UNREACHABLE', 'no other host renews the expired certificate of this host', {
      cause: reasons.size > 0 ? new Error([...reasons].join('; ')) : undefined,
    });
  }
}
