/**
 * Users configure weir with Docker labels on containers. But Docker merges an image's labels into those of its
 * containers, and an image must not be able to grant itself access with weir's labels, or to pose as a Compose service.
 * This file works out which labels are a container's "own", and from that which labels weir uses.
 *
 * Separating the labels needs the image, which can disappear before the container does: containerd's image store
 * deletes it when its tag moves to a new build. So the result (a "decision") is made once, early, and stored until the
 * container is removed. If the image is already gone, only labels for which there is other evidence count as the
 * container's own.
 *
 * Example: an image has `LABEL vendor=acme`, and `docker run -l role=web` starts it. Docker lists both labels, and the
 * stored decision is `{ own: ['role'] }`.
 *
 * Two kinds of Compose container are special. A "hook", which runs before its service starts (`pre_start`), gets the
 * service's labels. A "one-off" container of `docker compose run` is marked, so that it gets no clients of the service.
 */
import {
  describeError,
  HostError,
  KeyedLock,
  type LabelKey,
  type Log,
  UserError,
} from '../../base/core/index.ts';
import {
  configuresWeir,
  confirmedKeys,
  type Container,
  countedLabels,
  type CountedLabels,
  type ImageLabelsMode,
  isOfManager,
  type Labels,
  needsImage,
  ownKeys,
  type Records,
} from '../../network/endpoint/index.ts';

const PREFIX = 'own-labels/';
const SERVICE = 'com.docker.compose.service';
const ONE_OFF = 'com.docker.compose.oneoff';
const PROJECT = 'com.docker.compose.project';
/** The label of a "hook": a container that Compose runs before a service starts (`pre_start`). See `serviceOfHook`. */
const HOOK = 'com.docker.compose.hook';
/** A Compose label that the containers of a service have, but its hooks do not. */
const CONFIG_HASH = 'com.docker.compose.config-hash';
/** The labels that a hook does not inherit from its service, because it would then receive that service's connections. */
const NOT_INHERITED_BY_HOOKS: readonly string[] = [
  'weir.service',
  'weir.publish',
  'weir.sources',
] satisfies LabelKey[];

/** A container with one of these labels is in no series: it has a service, or is a sandbox with rules of its own. */
const NAMING = [SERVICE, 'com.docker.swarm.service.name', 'weir.only-labels'];

/** A container with all labels that Docker lists for it. */
export interface LabelledContainer {
  id: string;
  name: string;
  labels: Labels;
  /** The ID of the image, as in "sha256:…". */
  image: string;
  /** The value of `--network`. */
  networkMode?: string;
}

export interface ImageFiles {
  /** Returns the labels of a container's image; undefined if the files do not have them. */
  imageLabelsOf(containerId: string): Promise<Labels | undefined>;
  seriesOf(containerId: string): string | undefined;
  /** Returns the DNS names of a container by network name. */
  namesOf(containerId: string): ReadonlyMap<string, string[]>;
  /** Returns the containers that `--volumes-from` names by their full IDs, with undefined for one that is gone. */
  volumeSourcesOf(containerId: string): (LabelledContainer | undefined)[];
}

/** Resolves to the labels of an image, or to undefined if it does not exist. Rejects if that is not known. */
export type ImageRequest = (image: string) => Promise<Labels | undefined>;

/** The stored result for one container. `own` has the keys of the labels that do not come from its image. */
interface Decision {
  own: string[];
  /** Whether the image was gone, so that more labels may be the container's own. */
  isIncomplete?: true;
}

export interface OwnLabelsOptions {
  records: Records;
  files: ImageFiles;
  mode: ImageLabelsMode;
  log: Log;
}

export class OwnLabels {
  readonly #options: OwnLabelsOptions;
  readonly #decisions = new Map<string, Decision>();
  /** Containers whose decision is only in memory. */
  readonly #unstored = new Set<string>();
  /** The effective labels of running containers that have no decision, because an older version has started them. */
  readonly #running = new Map<string, Labels>();
  readonly #writes = new KeyedLock();

  constructor(options: OwnLabelsOptions) {
    this.#options = options;
  }

  /** Reads the stored decisions. `running` are the containers of the stored endpoints. */
  async load(running: readonly Container[]): Promise<void> {
    for (const { key, value } of await this.#options.records.list(PREFIX))
      this.#decisions.set(key.slice(PREFIX.length), value as Decision);
    for (const { id, labels } of running) if (!this.#decisions.has(id)) this.#running.set(id, labels);
  }

  /** Returns the IDs of all containers with a decision. */
  ids(): string[] {
    return [...this.#decisions.keys()];
  }

  /**
   * Returns a container's effective labels: those that weir uses under the setting `image-labels` (`mode`). A Compose
   * hook also gets the labels of its service.
   *
   * Rejects if `request` rejects. Rejects with UserError LABELS_UNKNOWN if the service of a hook is not found. Rejects
   * with HostError IMAGE_UNKNOWN if the image's labels are to be ignored, but the image was gone before they were read.
   */
  async of(container: LabelledContainer, request: ImageRequest): Promise<CountedLabels> {
    const counted = await this.#counted(container, request);
    const hasOwnName = NAMING.some((key) => key in counted.labels);
    const series = hasOwnName ? undefined : this.#options.files.seriesOf(container.id);
    return series === undefined ? counted : { ...counted, series };
  }

  async #counted(container: LabelledContainer, request: ImageRequest): Promise<CountedLabels> {
    const { mode, files } = this.#options;
    const { labels, image } = container;
    if (!needsImage(labels, mode)) return { labels };
    const { own, isIncomplete } = await this.decide(container, request);
    if (mode === 'ignore' && isIncomplete === true) throw imageUnknown(image);
    const counted = countedLabels(labels, own, mode);
    const service = serviceOfHook(container, own, files);
    if (service === undefined)
      return isOneOff(container.id, counted.labels, files) ? { ...counted, isOneOff: true } : counted;
    // If hook and service have the same image, only the service's labels count, because they may override the image's.
    const ofHook = service.image === image ? { labels: {} } : counted;
    return hookLabels(ofHook, await this.of(service, request), service.name);
  }

  /**
   * Decides which labels are the container's own, unless that is known already. Calls `request` only if Docker's files
   * do not have the image, and rejects if `request` rejects.
   */
  async decide(container: LabelledContainer, request: ImageRequest): Promise<Decision> {
    const { id } = container;
    const decision = this.#decisions.get(id) ?? (await this.#examine(container, request));
    if (!this.#decisions.has(id)) {
      this.#decisions.set(id, decision);
      this.#unstored.add(id);
    }
    await this.#store(id);
    return this.#decisions.get(id) ?? decision;
  }

  /** Deletes the decision on a container that was removed. Idempotent. */
  forget(id: string): Promise<void> {
    return this.#writes.run(id, async () => {
      if (this.#decisions.has(id)) await this.#options.records.delete(PREFIX + id);
      for (const known of [this.#decisions, this.#unstored, this.#running]) known.delete(id);
    });
  }

  async #examine(container: LabelledContainer, request: ImageRequest): Promise<Decision> {
    const { id, labels, image } = container;
    const ofImage = (await this.#options.files.imageLabelsOf(id)) ?? (await request(image));
    return ofImage === undefined ? this.#withoutImage(container) : { own: ownKeys(labels, ofImage) };
  }

  /** Decides on a container whose image is gone: it accepts only labels for which there is other evidence. */
  #withoutImage({ id, name, labels }: LabelledContainer): Decision {
    const { files, mode, log } = this.#options;
    const counted = Object.keys(this.#running.get(id) ?? {});
    if (mode === 'ignore' && this.#running.has(id)) return { own: counted };
    // If a label that configures weir was in effect, the image was read at the container's start, so all are verified.
    const verified = counted.some(configuresWeir) ? counted : [];
    // `confirmed` has the labels of Compose and Swarm that the container's name or aliases bear out.
    // `needingEvidence` has all labels of weir, Compose and Swarm.
    const confirmed = confirmedKeys(labels, name, files.namesOf(id));
    const needingEvidence = Object.keys(labels).filter((key) => configuresWeir(key) || isOfManager(key));
    const own = needingEvidence.filter((key) => verified.includes(key) || confirmed.includes(key));
    if (own.length < needingEvidence.length)
      log.warn('labels cannot be verified: the image of the container was removed', {
        container: name,
        labels: needingEvidence.filter((key) => !own.includes(key)).join(),
        hint: 'create the container again',
      });
    return { own, isIncomplete: true };
  }

  /**
   * Writes a decision to the store. A failure does not stop the container. The next use of the decision repeats the
   * write.
   */
  #store(id: string): Promise<void> {
    const { records, log } = this.#options;
    return this.#writes.run(id, async () => {
      if (!this.#unstored.has(id)) return;
      try {
        await records.put(PREFIX + id, this.#decisions.get(id));
        this.#unstored.delete(id);
      } catch (error) {
        log.warn('cannot store the labels of a container yet', {
          container: id.slice(0, 12),
          reason: describeError(error),
        });
      }
    });
  }
}

/**
 * @error IMAGE_UNKNOWN With the setting `image-labels: ignore`, weir reads a container's image to tell the image's
 * labels from the container's own. This container's image was removed before weir could read it. The container
 * therefore has the identity `init`, which is for unknown labels and whose traffic is denied by default. Remove the
 * container and create it again.
 */
function imageUnknown(image: string): HostError {
  return new HostError('IMAGE_UNKNOWN', `Docker no longer has image ${image.slice(0, 19)}`, {
    hint: 'its labels cannot be separated from those of the container: create the container again',
  });
}

/**
 * Returns whether `docker compose run` has started a container that should get no clients of its service. It has all
 * labels of the service, but often runs another command. On a bridge, it gets clients only with `--use-aliases`.
 */
export function isOneOff(id: string, labels: Labels, files: Pick<ImageFiles, 'namesOf'>): boolean {
  const { [SERVICE]: service = '', [ONE_OFF]: oneOff } = labels;
  return oneOff === 'True' && ![...files.namesOf(id).values()].some((names) => names.includes(service));
}

// A "hook" is a container that Compose 5.3 and later runs for `pre_start`. It has the variables, volumes and networks
// of its service, but not its labels. Compose creates the service's containers first, and gives the hook the volumes of
// one of them. Only 5.5.1 and later marks a hook with a label.

/**
 * Returns the container of a hook's service; undefined for other containers. `own` has the keys of the labels that are not
 * the image's. Throws UserError LABELS_UNKNOWN for a hook without such a container.
 */
export function serviceOfHook(
  { id, labels }: LabelledContainer,
  own: readonly string[],
  files: Pick<ImageFiles, 'namesOf' | 'volumeSourcesOf'>,
): LabelledContainer | undefined {
  const { [PROJECT]: project, [SERVICE]: service } = labels;
  if (project === undefined || service === undefined) return undefined;
  const [sources, isMarked] = [files.volumeSourcesOf(id), own.includes(HOOK)];
  // an image can have the labels of any service, but cannot set an alias
  const hasAlias = (): boolean => [...files.namesOf(id).values()].some((names) => names.includes(service));
  if (!isMarked && (sources.length === 0 || !hasAlias())) return undefined;
  const found = sources.find((each) => each?.labels[PROJECT] === project && each.labels[SERVICE] === service);
  // Without the service's container, it is a hook only if it is marked, or if a source of its volumes is gone and it
  // lacks the config hash.
  const isOrphan = isMarked || (sources.includes(undefined) && labels[CONFIG_HASH] === undefined);
  if (found !== undefined || !isOrphan) return found;
  throw new UserError(
    'LABELS_UNKNOWN',
    `this hook of the Compose service ${service} needs the rules of the service's container, which is not found`,
    { hint: 'run it with `docker compose up`' },
  );
}

/**
 * Merges the labels of a hook with those of its service, which take precedence, also among the rules that come from
 * their images. `hookOf` is the name of the service's container.
 */
export function hookLabels(hook: CountedLabels, service: CountedLabels, hookOf: string): CountedLabels {
  const all = Object.entries({ ...hook.labels, ...service.labels });
  const imageRules = { ...hook.imageRules, ...service.imageRules };
  return {
    labels: Object.fromEntries(all.filter(([key]) => !NOT_INHERITED_BY_HOOKS.includes(key))),
    ...(Object.keys(imageRules).length > 0 && { imageRules }),
    hookOf,
  };
}
