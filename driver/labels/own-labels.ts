/**
 * Decides once for each container which of its labels are its own, and stores that until the container is removed. The
 * decision needs the image, which can vanish before the container: containerd's image store deletes it when its tag moves
 * to a new build.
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
const HOOK = 'com.docker.compose.hook';
/** The label of Compose that tells the containers of a service, which have it, from its hooks. */
const CONFIG_HASH = 'com.docker.compose.config-hash';
/** The labels that a hook does not get from its service, because it would take that service's connections. */
const OF_SERVERS: readonly string[] = ['weir.service', 'weir.publish', 'weir.sources'] satisfies LabelKey[];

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
  /** Returns the DNS names of a container by network name. */
  namesOf(containerId: string): ReadonlyMap<string, string[]>;
  /** Returns the containers that its `--volumes-from` names by their full IDs, with undefined for one that is gone. */
  volumeSourcesOf(containerId: string): (LabelledContainer | undefined)[];
}

/** Resolves to the labels of an image, or to undefined if it does not exist. Rejects if that is not known. */
export type ImageRequest = (image: string) => Promise<Labels | undefined>;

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
  /** The labels that counted for containers without a decision, as older versions leave them. */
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
   * Returns the labels that count: for a hook of Compose, with those of its service. Rejects as `request` does, with
   * UserError LABELS_UNKNOWN if that service is not found, and with HostError IMAGE_UNKNOWN if all labels of the image are
   * to be ignored but were never known.
   */
  async of(container: LabelledContainer, request: ImageRequest): Promise<CountedLabels> {
    const { mode, files } = this.#options;
    const { labels, image } = container;
    if (!needsImage(labels, mode)) return { labels };
    const { own, isIncomplete } = await this.decide(container, request);
    if (mode === 'ignore' && isIncomplete === true) throw unknown(image);
    const counted = countedLabels(labels, own, mode);
    const service = serviceOfHook(container, own, files);
    if (service === undefined)
      return isOneOff(container.id, counted.labels, files) ? { ...counted, isOneOff: true } : counted;
    // the service's labels may replace those of their common image
    const ofHook = service.image === image ? { labels: {} } : counted;
    return hookLabels(ofHook, await this.of(service, request), service.name);
  }

  /** Makes the decision unless there is one. Uses `request` only if the files do not have the image, and rejects as it does. */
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
    // A label that configures weir has counted only if the image was read at the container's start.
    const verified = counted.some(configuresWeir) ? counted : [];
    const confirmed = confirmedKeys(labels, name, files.namesOf(id));
    const claims = Object.keys(labels).filter((key) => configuresWeir(key) || isOfManager(key));
    const own = claims.filter((key) => verified.includes(key) || confirmed.includes(key));
    if (own.length < claims.length)
      log.warn('labels cannot be verified: the image of the container was removed', {
        container: name,
        labels: claims.filter((key) => !own.includes(key)).join(),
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
 * @error IMAGE_UNKNOWN `image-labels: ignore` needs the container's image, which was removed. The container has the
 * identity `init`, denied by default. Create it again.
 */
function unknown(image: string): HostError {
  return new HostError('IMAGE_UNKNOWN', `Docker no longer has image ${image.slice(0, 19)}`, {
    hint: 'its labels cannot be separated from those of the container: create the container again',
  });
}

/**
 * Whether a container is one of `docker compose run` that gets no clients of its service. It has all labels of the
 * service, but often runs another command. On a bridge, it gets clients only with `--use-aliases`.
 */
export function isOneOff(id: string, labels: Labels, files: Pick<ImageFiles, 'namesOf'>): boolean {
  const { [SERVICE]: service = '', [ONE_OFF]: oneOff } = labels;
  return oneOff === 'True' && ![...files.namesOf(id).values()].some((names) => names.includes(service));
}

// The containers that Compose 5.3 and later runs for `pre_start`. A hook has the variables, volumes and networks of its
// service, but not its labels. Compose creates the service's containers first, and gives the hook the volumes of one of
// them. Only 5.5.1 and later marks a hook with a label.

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
  const isOrphan = isMarked || (sources.includes(undefined) && labels[CONFIG_HASH] === undefined);
  if (found !== undefined || !isOrphan) return found;
  throw new UserError(
    'LABELS_UNKNOWN',
    `this hook of the Compose service ${service} needs the rules of the service's container, which is not found`,
    { hint: 'run it with `docker compose up`' },
  );
}

/** Returns the labels of a hook. The rules of its image restrict it, unless those of the service's image do. */
export function hookLabels(hook: CountedLabels, service: CountedLabels, hookOf: string): CountedLabels {
  const all = Object.entries({ ...hook.labels, ...service.labels });
  const imageRules = { ...hook.imageRules, ...service.imageRules };
  return {
    labels: Object.fromEntries(all.filter(([key]) => !OF_SERVERS.includes(key))),
    ...(Object.keys(imageRules).length > 0 && { imageRules }),
    hookOf,
  };
}
