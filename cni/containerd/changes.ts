/** Finds what nerdctl has done without a call. */
import { configuresWeir, type Container, type Labels, ownKeys } from '../../endpoint/index.ts';
import { isPolicyKey } from '../../policy/index.ts';
import type { Changes } from '../attachments/contract.ts';
import { type Found, inheritedLabels } from './image.ts';
import type { Containerd } from './messages.ts';
import { jsonIn, NAMESPACE_LABEL, NERDCTL } from './workload.ts';

const NAME = `${NERDCTL}name`;

export async function changesInContainerd(
  containerd: Containerd,
  connected: readonly Container[],
): Promise<Changes> {
  const changes: Changes = { renamed: new Map(), idleLabels: [], withRules: new Map() };
  const byId = new Map(connected.map((container) => [container.id, container]));
  const follow = async (found: Found): Promise<void> => {
    const { id, labels } = found.container;
    const [name = id, known] = [labels[NAME], byId.get(id)?.name];
    // a container that is called by its ID is not nerdctl's: the label is that of its image
    if (known !== undefined && known !== id && known !== name) changes.renamed.set(id, name);
    if (known !== undefined) return;
    const networks = jsonIn(labels, 'networks').texts();
    const host = connected.find((each) => networks.includes(`container:${each.id}`));
    const keys = await ownWeirKeys(containerd, found, host?.labels);
    if (host === undefined && keys.some(isPolicyKey)) changes.withRules.set(name, networks);
    else if (host !== undefined && keys.length > 0)
      changes.idleLabels.push(
        `the label ${keys[0]} of ${name} has no effect, as it uses the network of ${host.name}`,
      );
  };
  for (const namespace of new Set(connected.flatMap(({ labels }) => labels[NAMESPACE_LABEL] ?? [])))
    for (const container of await containerd.list(namespace, `labels."${NAME}"`))
      await follow({ namespace, container });
  return changes;
}

/** Returns the keys of weir's labels that are neither the image's nor among `others`. */
async function ownWeirKeys(containerd: Containerd, found: Found, others: Labels = {}): Promise<string[]> {
  const { labels } = found.container;
  const differing = ownKeys(labels, others).filter(configuresWeir);
  if (differing.length === 0) return [];
  const own = ownKeys(
    labels,
    (await inheritedLabels(containerd, found, labels[`${NERDCTL}image-digest`])) ?? {},
  );
  return differing.filter((key) => own.includes(key));
}
