/** Keeps the cluster-wide networks of a host's former cluster out of its next one. */
import { describeError } from '../../../base/core/index.ts';
import { NETWORKS } from '../../../cluster/index.ts';
import { COPY_LABEL } from './network-record.ts';
import type { ClusterNetworksOptions } from './networks.ts';

/**
 * Removes the copies of networks that a cluster does not have, before this host joins it and would publish them. Keeps
 * those with running containers. Never rejects.
 */
export async function removeStaleCopies({
  shared,
  networks,
  docker,
  log,
}: Pick<ClusterNetworksOptions, 'shared' | 'networks' | 'docker' | 'log'>): Promise<void> {
  for (const { id, name, isSpanned } of networks.list())
    try {
      if (isSpanned !== true || name === undefined || (await shared.get(NETWORKS + name)) !== undefined)
        continue;
      if (!(COPY_LABEL in (await docker.read(id)).Labels)) continue;
      await docker.remove(id);
      log.info('removed a network that the cluster does not have', { network: name });
    } catch (error) {
      log.warn('a network of a former cluster stays', { network: name ?? id, reason: describeError(error) });
    }
}
