/** Finds what nerdctl has done to connected containers without a call. */
import { configuresWeir, type Container, ownKeys } from '../../endpoint/index.ts';
import type { Changes } from '../attachments/contract.ts';
import { type Found, inheritedLabels } from './image.ts';
import type { Containerd } from './messages.ts';
import { jsonIn, NAMESPACE_LABEL, NERDCTL } from './workload.ts';

const NAME = `${NERDCTL}name`;

export async function changesInContainerd(
  containerd: Containerd,
  connected: readonly Container[],
): Promise<Changes> {
  const changes: Changes = { renamed: new Map(), idleLabels: [] };
  const byId = new Map(connected.map((container) => [container.id, container]));
  for (const namespace of new Set(connected.flatMap(({ labels }) => labels[NAMESPACE_LABEL] ?? [])))
    for (const container of await containerd.list(namespace, `labels."${NAME}"`)) {
      const { id, labels } = container;
      const [name = id, known = id] = [labels[NAME], byId.get(id)?.name];
      // a container that is called by its ID is not nerdctl's: the label is that of its image
      if (known !== id && known !== name) changes.renamed.set(id, name);
      const [network = ''] = jsonIn(labels, 'networks').texts();
      const host = byId.get(/^container:(.*)/.exec(network)?.[1] ?? '');
      const key = host && (await idleKey(containerd, { namespace, container }, host));
      if (key !== undefined)
        changes.idleLabels.push(
          `the label ${key} of ${name} has no effect, as it uses the network of ${host?.name}`,
        );
    }
  return changes;
}

async function idleKey(containerd: Containerd, guest: Found, host: Container): Promise<string | undefined> {
  const { labels } = guest.container;
  const differing = ownKeys(labels, host.labels).filter(configuresWeir);
  if (differing.length === 0) return undefined;
  const own = ownKeys(
    labels,
    (await inheritedLabels(containerd, guest, labels[`${NERDCTL}image-digest`])) ?? {},
  );
  return differing.find((key) => own.includes(key));
}
