/**
 * nerdctl, containerd's Docker-like CLI, does not call weir's network plugin when it renames a container, or when it
 * starts a guest. weir must still learn the new name, and apply the rules in the guest's labels. So this file finds
 * both in containerd's list of containers, for ../unreported.ts and ../guest-sync.ts.
 */
import {
  configuresWeir,
  type Container,
  type Labels,
  type ListedGuest,
  ownKeys,
} from '../../../network/endpoint/index.ts';
import { isPolicyKey } from '../../../policy/index.ts';
import type { Changes } from '../attachments/contract.ts';
import { type Found, inheritedLabels } from './image.ts';
import type { Containerd } from './messages.ts';
import { jsonIn, NAMESPACE_LABEL, NERDCTL } from './workload.ts';

const NAME = `${NERDCTL}name`;
const GUEST = 'container:';

/**
 * Returns the renamed containers, and the guests' weir labels that have no effect (`idleLabels`): those that are not
 * rules, and that the container whose namespace they use lacks. `connected` has the containers that are on weir
 * networks. Only their containerd namespaces are searched.
 */
export async function changesInContainerd(
  containerd: Containerd,
  connected: readonly Container[],
): Promise<Changes> {
  const changes: Changes = { renamed: new Map(), idleLabels: [] };
  const byId = new Map(connected.map((container) => [container.id, container]));
  const follow = async (found: Found): Promise<void> => {
    const { id, labels } = found.container;
    const [name = id, nameInWeir] = [labels[NAME], byId.get(id)?.name];
    // a container whose name is its ID is not nerdctl's, so its name label comes from its image
    if (nameInWeir !== undefined && nameInWeir !== id && nameInWeir !== name) changes.renamed.set(id, name);
    if (nameInWeir !== undefined) return;
    const networks = jsonIn(labels, 'networks').texts();
    const host = connected.find((each) => networks.includes(GUEST + each.id));
    if (host === undefined) return;
    for (const key of await ownWeirKeys(containerd, found, host.labels))
      if (!isPolicyKey(key)) changes.idleLabels.push({ key, guest: name, owner: host.name });
  };
  for (const namespace of containerNamespaces(connected))
    for (const container of await containerd.list(namespace, `labels."${NAME}"`))
      await follow({ namespace, container });
  return changes;
}

/** Returns the containers with `--network container:NAME` in the containerd namespaces of the `connected` containers. */
export async function guestsInContainerd(
  containerd: Containerd,
  connected: readonly Container[],
): Promise<ListedGuest[]> {
  const filter = `labels."${NERDCTL}networks"~="${GUEST}"`;
  const lists = await Promise.all(
    [...containerNamespaces(connected)].map((each) => containerd.list(each, filter)),
  );
  return lists.flat().flatMap(({ id, labels }) => {
    // use a regular expression, because the label may come from an image and not be JSON
    const owner = /"container:(\w+)"/.exec(labels[`${NERDCTL}networks`] ?? '')?.[1];
    return owner === undefined ? [] : { id, name: labels[NAME] ?? id, labels, owner };
  });
}

function containerNamespaces(containers: readonly Container[]): Set<string> {
  return new Set(containers.flatMap(({ labels }) => labels[NAMESPACE_LABEL] ?? []));
}

/** Returns the keys of weir's labels that are neither the image's nor among `others`. */
async function ownWeirKeys(containerd: Containerd, found: Found, others: Labels): Promise<string[]> {
  const { labels } = found.container;
  const differing = ownKeys(labels, others).filter(configuresWeir);
  if (differing.length === 0) return [];
  const own = ownKeys(
    labels,
    (await inheritedLabels(containerd, found, labels[`${NERDCTL}image-digest`])) ?? {},
  );
  return differing.filter((key) => own.includes(key));
}
