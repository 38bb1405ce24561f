/**
 * The part of the agent that allocates identities.
 *
 * This subsystem loads the stored identities when the agent starts, and periodically releases those that no container
 * uses. In a cluster, a host claims numbers in etcd. After etcd has failed, a second task probes whether it answers
 * again.
 */
import { backgroundTasks } from '../../base/core/index.ts';
import { defineSubsystem, storeSubsystem } from '../../base/feature/index.ts';
import { IdentityAllocator } from '../../base/identity/index.ts';
import { clusterSubsystem } from '../../cluster/feature.ts';

const COLLECT_MS = 60_000;
const PROBE_MS = 1_000;

export const identitiesSubsystem = defineSubsystem({
  name: 'identities',
  needs: [storeSubsystem, clusterSubsystem],
  open: async ({ supervisor, store, cluster }) => {
    const identities = new IdentityAllocator({ store, ...(cluster && { numbers: cluster.blocks }) });
    await identities.load();
    // In a cluster, these are this host's claims on the identity numbers that are the same on all hosts.
    const clusterClaims = cluster?.blocks.common;
    const collect = {
      name: 'collect unused identities',
      afterMs: COLLECT_MS,
      everyMs: COLLECT_MS,
      run: async () => {
        await identities.collect();
        await clusterClaims?.release((id) => identities.isUnused(id));
      },
    };
    const review = {
      name: 'check whether identities can be claimed',
      everyMs: PROBE_MS,
      run: () => clusterClaims?.review(),
    };
    const tasks = backgroundTasks(supervisor, clusterClaims === undefined ? [collect] : [collect, review]);
    const serve = async (): Promise<void> => {
      identities.endRestore();
      await tasks.serve();
    };
    return { identities, serve, close: tasks.close };
  },
});
