/**
 * Podman does not call weir's network plugin when it renames a container, or when it starts a guest. This file finds
 * both in Podman's database (`store`), for the containers that are `connected` to weir's networks. ../unreported.ts
 * then applies the new names, and warns about `idleLabels`: a guest's weir labels, other than rules, which have no
 * effect because it has no interface of its own.
 */
import type { Container } from '../../../network/endpoint/index.ts';
import { isPolicyKey } from '../../../policy/index.ts';
import type { Changes } from '../attachments/contract.ts';
import type { PodmanStore } from './store.ts';
import { labelsOfGuests } from './workload.ts';

export async function changesInPodman(store: PodmanStore, connected: readonly Container[]): Promise<Changes> {
  const changes: Changes = { renamed: new Map(), idleLabels: [] };
  for (const container of connected) {
    // the container may just have been removed; a store that cannot be read fails below
    const stored = await store.container(container.id).catch(() => undefined);
    // A pod's infra container has the pod's name in weir, so a different name is no rename.
    if (stored?.isInfra === false && stored.name !== container.name)
      changes.renamed.set(container.id, stored.name);
    for (const { guest, key } of await labelsOfGuests(store, container))
      if (!isPolicyKey(key)) changes.idleLabels.push({ guest, key, owner: container.name });
  }
  return changes;
}
