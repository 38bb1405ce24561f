/** Removes image labels from the labels of a container. */
import { HostError } from '../../base/index.ts';
import { isPolicyKey, policyTextsOf } from '../../policy/index.ts';
import type { Container } from '../contract.ts';

type Labels = Record<string, string>;

const WEIR = 'weir.';
/** Compose and Swarm set labels with these prefixes, by which rules find services. */
const MANAGERS = ['com.docker.compose.', 'com.docker.swarm.', 'com.docker.stack.'] as const;
/** Labels of theirs that users also set by hand, for example to list a container with a project. */
const BY_HAND = /\.(project|service|service\.name)$/;

/** Whether image labels count as labels of the container (`--image-labels`). */
export type ImageLabelsMode = 'count' | 'ignore';

/** Labels that configure weir never count if they come from the image: it could claim a port of the host. */
function isIgnored(key: string, mode: ImageLabelsMode): boolean {
  return mode === 'ignore' || key.startsWith(WEIR);
}

/** Returns whether `withoutImageLabels` depends on the labels of the image. */
export function needsImage(labels: Labels, mode: ImageLabelsMode): boolean {
  return Object.keys(labels).some((key) => isIgnored(key, mode));
}

/** Returns whether the labels name a service of Compose or Swarm, which an image could claim to be. */
export function namesService(labels: Labels): boolean {
  return Object.keys(labels).some((key) => MANAGERS.some((prefix) => key.startsWith(prefix)));
}

/**
 * Returns the labels of a container without those labels of its image that do not count. Those of Compose or Swarm count
 * only if it has set others on the container: it always does, and images that Compose builds have some of them.
 */
export function withoutImageLabels(labels: Labels, ofImage: Labels, mode: ImageLabelsMode): Labels {
  const isOfImage = ([key, value]: [string, string]): boolean =>
    Object.hasOwn(ofImage, key) && ofImage[key] === value;
  const all = Object.entries(labels);
  const own = all.filter((label) => !isOfImage(label) && !BY_HAND.test(label[0]));
  const claimed = MANAGERS.filter((prefix) => own.every(([key]) => !key.startsWith(prefix)));
  const isExcluded = (key: string): boolean =>
    isIgnored(key, mode) || claimed.some((prefix) => key.startsWith(prefix));
  return Object.fromEntries(all.filter((label) => !isOfImage(label) || !isExcluded(label[0])));
}

/** Returns the labels that configure weir and are missing in `kept`, as a part of a `Container`. */
export function ignoredOf(labels: Labels, kept: Labels): Pick<Container, 'ignoredLabels' | 'imageRules'> {
  const missing = Object.entries(labels).filter(([key]) => key.startsWith(WEIR) && kept[key] === undefined);
  const imageRules = policyTextsOf(Object.fromEntries(missing));
  const ignoredLabels = missing.map(([key]) => key).filter((key) => !isPolicyKey(key));
  return {
    ...(ignoredLabels.length > 0 && { ignoredLabels }),
    ...(Object.keys(imageRules).length > 0 && { imageRules }),
  };
}

/** Maximum number of cached images. When it is reached, the cache is cleared. */
const MAX_CACHED = 1000;

/**
 * Separates the labels of a container from those of its image. Docker returns both in one set, so a label that is equal
 * to a label of the image counts as an image label, even if the user set it too.
 */
export class ImageLabels {
  readonly #fetch: (image: string, signal: AbortSignal) => Promise<Labels | undefined>;
  readonly #mode: ImageLabelsMode;
  /** Labels by image id. An image with a given id never changes. */
  readonly #cache = new Map<string, Labels>();

  /** `fetch` returns undefined if the image does not exist. */
  constructor(
    fetch: (image: string, signal: AbortSignal) => Promise<Labels | undefined>,
    mode: ImageLabelsMode,
  ) {
    this.#fetch = fetch;
    this.#mode = mode;
  }

  /**
   * Returns the labels without image labels that do not count. If the image no longer exists, rejects with HostError
   * IMAGE_UNKNOWN if all image labels are ignored, and otherwise removes the labels that configure weir.
   */
  async without(labels: Labels, image: string, signal: AbortSignal): Promise<Labels> {
    if (!needsImage(labels, this.#mode) && !namesService(labels)) return labels;
    const ofImage = await this.#of(image, signal);
    if (ofImage !== undefined) return withoutImageLabels(labels, ofImage, this.#mode);
    if (this.#mode === 'ignore') throw unknown(image);
    return Object.fromEntries(Object.entries(labels).filter(([key]) => !isIgnored(key, this.#mode)));
  }

  async #of(image: string, signal: AbortSignal): Promise<Labels | undefined> {
    const known = this.#cache.get(image);
    if (known !== undefined) return known;
    const labels = await this.#fetch(image, signal);
    if (labels === undefined) return undefined;
    if (this.#cache.size >= MAX_CACHED) this.#cache.clear();
    this.#cache.set(image, labels);
    return labels;
  }
}

function unknown(image: string): HostError {
  return new HostError('IMAGE_UNKNOWN', `Docker no longer has image ${image.slice(0, 19)}`, {
    hint: 'its labels cannot be separated from those of the container: create the container again',
  });
}
