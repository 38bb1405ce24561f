/**
 * Lets `weir status` warn if this host's membership.json or its certificates for etcd have been deleted. The running
 * agent stays connected to its cluster without these files, so the loss would otherwise show only at the next start,
 * when the host can no longer find the cluster or authenticate to it.
 */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import type { Comparison } from '../../base/core/index.ts';
import type { ManagedCluster } from './managed-cluster.ts';
import { CERTIFICATE_FILES, MEMBERSHIP } from './membership.ts';

/**
 * Returns the check for missing files. It has no repair, because a deleted folder also held the data of etcd, without
 * which the member must not start again.
 */
export function compareMembershipFiles(managed: Pick<ManagedCluster, 'folder' | 'isLeaving'>): Comparison {
  const { folder } = managed;
  const node = folder.read()?.node;
  const differences = (): string[] => {
    if (node === undefined || managed.isLeaving) return [];
    const names = [MEMBERSHIP, ...Object.values(CERTIFICATE_FILES)];
    const missing = names.filter((name) => !existsSync(join(folder.path, name)));
    if (missing.length === 0) return [];
    return [
      `${folder.path} lacks ${missing.join(', ')}, so this host would lose its cluster at the next start: restore that from a backup, or run \`weir cluster evict ${node}\` on another host and join again`,
    ];
  };
  return { name: 'the files of the cluster', differences };
}
