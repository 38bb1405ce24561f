/**
 * Collects the labels from which weir takes the rules of a Podman container or pod. The user can set them on the
 * container, on its pod, or as options in `--network NAME:KEY=VALUE`. These are its "own" labels. Podman also copies
 * the image's labels to the container. Those are set apart, because an image must not grant itself access.
 *
 * For a pod, Podman calls weir's plugin only with the "infra" container, which holds the pod's network namespace. The
 * pod's other containers are "guests" in that namespace. The pod is refused if one of them has a weir label that the
 * pod lacks.
 */
import { describeError, UserError } from '../../../base/core/index.ts';
import type { Container, ImageLabelsMode, Labels } from '../../../network/endpoint/index.ts';
import { configuresWeir, countedLabels, needsImage, ownKeys } from '../../../network/endpoint/index.ts';
import type { DnsSettings } from '../attachments/contract.ts';
import type { PodmanStore, StoredContainer } from './store.ts';

/**
 * Reads a container's name, labels and DNS settings. Rejects with UserError LABEL_INVALID, LABELS_UNKNOWN,
 * LABELS_CONFLICT or LABELS_OF_MEMBER.
 * @error LABELS_OF_MEMBER A container in a Podman pod has one of weir's labels, such as `weir.egress`, but the pod
 * itself lacks that label. All containers of a pod share one network interface, so give the label to the pod, with
 * `podman pod create --label`.
 */
export async function readWorkload(
  store: PodmanStore,
  id: string,
  mode: ImageLabelsMode,
): Promise<{ container: Container; dns: DnsSettings }> {
  const { stored, name, labels, own } = await readLabels(store, id, mode).catch((error: unknown) => {
    throw new UserError(
      'LABELS_UNKNOWN',
      `cannot read the labels of container ${id.slice(0, 12)}: ${describeError(error)}`,
      { hint: 'weir needs Podman 5 as root, with the databaseBackend sqlite in `podman info`' },
    );
  });
  const given = withOptions(stored, pick(labels, own));
  const counted = countedLabels({ ...labels, ...given }, Object.keys(given), mode);
  const container = { id, name, ...counted, networks: [...stored.networks.keys()] };
  const annotated = [stored, ...(stored.isInfra ? await store.guestsOf(id) : [])];
  for (const each of annotated) refuseAnnotations(each, container);
  const [other] = stored.isInfra ? await labelsOfGuests(store, container) : [];
  if (other !== undefined)
    throw new UserError(
      'LABELS_OF_MEMBER',
      `${other.guest} has a label ${other.key} that its pod ${name} lacks`,
      {
        hint: 'give it to the pod: `podman pod create --label`',
      },
    );
  return { container, dns: stored.dns };
}

/** Throws if weir is configured by an annotation. It may come from the image, so it cannot count as a label. */
function refuseAnnotations({ name, annotations }: StoredContainer, { labels }: Container): void {
  const key = ownKeys(annotations, labels).find(configuresWeir);
  if (key !== undefined)
    throw new UserError('LABEL_INVALID', `the annotation ${key} of ${name} has no effect`, {
      hint: 'write it as a label; for `podman kube play`, in metadata.labels of the pod',
    });
}

/** Returns the weir labels of the containers that share this container's network, except those that it has too. */
export async function labelsOfGuests(
  store: PodmanStore,
  { id, labels }: Container,
): Promise<{ guest: string; key: string }[]> {
  const found = [];
  for (const guest of await store.guestsOf(id)) {
    const differing = ownKeys(guest.labels, labels).filter(configuresWeir);
    if (differing.length === 0) continue;
    const keys = ownKeys(pick(guest.labels, differing), await store.imageLabels(guest.imageId));
    found.push(...keys.map((key) => ({ guest: guest.name, key })));
  }
  return found;
}

/** Returns the name and the labels that a container would have on a weir network, with those of its image and its options. */
export async function allLabels(
  store: PodmanStore,
  stored: StoredContainer,
): Promise<{ name: string; labels: Labels }> {
  const pod = stored.podId === '' ? { name: '', labels: {} } : await store.pod(stored.podId);
  const options = Object.fromEntries([...stored.networks.values()].flatMap((each) => Object.entries(each)));
  // the infra container sends nothing, and is on the host's network if its pod shares none
  const labels = { ...(!stored.isInfra && { ...pod.labels, ...stored.labels }), ...options };
  return { name: stored.isInfra ? pod.name : stored.name, labels };
}

/** Returns the labels of `allLabels` that do not come from the image. */
export async function ownLabels(store: PodmanStore, stored: StoredContainer): Promise<Labels> {
  const own = pick(stored.labels, ownKeys(stored.labels, await store.imageLabels(stored.imageId)));
  return (await allLabels(store, { ...stored, labels: own })).labels;
}

/** Returns all labels, and in `own` the keys of those that are not the image's. An infra container gets its pod's. */
async function readLabels(
  store: PodmanStore,
  id: string,
  mode: ImageLabelsMode,
): Promise<{ stored: StoredContainer; name: string; labels: Labels; own: string[] }> {
  const stored = await store.container(id);
  const pod = stored.podId === '' ? { name: '', labels: {} } : await store.pod(stored.podId);
  if (stored.isInfra) return { stored, ...pod, own: Object.keys(pod.labels) };
  const { name, labels, imageId } = stored;
  const ofImage = needsImage(labels, mode) ? await store.imageLabels(imageId) : {};
  const own = { ...pod.labels, ...pick(labels, ownKeys(labels, ofImage)) };
  return { stored, name, labels: { ...labels, ...own }, own: Object.keys(own) };
}

/**
 * Adds the options of all its networks: a container has one set of labels.
 * @error LABELS_CONFLICT A Podman container has two different values for one label. weir reads labels both from
 * `--label KEY=VALUE` and from `--network NAME:KEY=VALUE`, and applies them on all networks of the container. Set the
 * label in only one place.
 */
function withOptions({ name, networks }: StoredContainer, own: Labels): Labels {
  const labels = new Map(Object.entries(own));
  for (const [network, options] of networks)
    for (const [key, value] of Object.entries(options)) {
      // Podman splits options at each comma
      if (value === '' && Object.keys(options).some(configuresWeir))
        throw new UserError(
          'LABEL_INVALID',
          `option ${JSON.stringify(key)} of container ${name} on network ${network} has no value`,
          {
            hint: 'write a rule with commas as a label, with -l',
          },
        );
      if ((labels.get(key) ?? value) !== value)
        throw new UserError(
          'LABELS_CONFLICT',
          `container ${name} has ${key}=${labels.get(key)}, but ${key}=${value} on network ${network}`,
          { hint: 'set it once: it applies on all its networks' },
        );
      labels.set(key, value);
    }
  return Object.fromEntries(labels);
}

function pick(labels: Labels, keys: readonly string[]): Labels {
  return Object.fromEntries(Object.entries(labels).filter(([key]) => keys.includes(key)));
}
