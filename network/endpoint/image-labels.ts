/** Which labels of a container count, given which are its own and not those of its image. */
import { countsFromImage } from '../../base/core/index.ts';
import { isPolicyKey, readPolicyTexts } from '../../policy/index.ts';
import type { Container } from './contract.ts';

export type Labels = Record<string, string>;

/** The labels of a container, as they take effect. */
export type CountedLabels = Pick<
  Container,
  'labels' | 'ignoredLabels' | 'imageRules' | 'hookOf' | 'isOneOff'
>;

/** Whether image labels count as labels of the container (`--image-labels`). */
export type ImageLabelsMode = 'count' | 'ignore';

const WEIR = 'weir.';
const COMPOSE = 'com.docker.compose.';
const SWARM = ['com.docker.swarm.', 'com.docker.stack.'];
/** Compose and Swarm set labels with these prefixes, by which rules find services. */
const MANAGERS = [COMPOSE, ...SWARM];
/** Labels of theirs that users also set by hand, for example to list a container with a project. */
const BY_HAND = /\.(project|service|service\.name)$/;

export function configuresWeir(key: string): boolean {
  return key.startsWith(WEIR);
}

export function isOfManager(key: string): boolean {
  return MANAGERS.some((prefix) => key.startsWith(prefix));
}

/** Returns whether `countedLabels` depends on which labels are the container's own. */
export function needsImage(labels: Labels, mode: ImageLabelsMode): boolean {
  return Object.keys(labels).some((key) => mode === 'ignore' || configuresWeir(key) || isOfManager(key));
}

/** Docker merges both sets, so a label that equals one of the image is not the container's own, even if the user set it. */
export function ownKeys(labels: Labels, ofImage: Labels): string[] {
  return Object.keys(labels).filter((key) => !Object.hasOwn(ofImage, key) || ofImage[key] !== labels[key]);
}

/**
 * Returns the keys of Compose's and Swarm's labels if the names that these have given to the container confirm them. An
 * image cannot set names. `aliases` are those by network name.
 */
export function confirmedKeys(
  labels: Labels,
  name: string,
  aliases: ReadonlyMap<string, string[]>,
): string[] {
  const { [`${COMPOSE}project`]: project, [`${COMPOSE}service`]: service } = labels;
  const isComposed =
    project !== undefined &&
    service !== undefined &&
    (['-', '_'].some((dash) => name.startsWith([project, service, ''].join(dash))) ||
      [...aliases].some(([network, names]) => network.startsWith(`${project}_`) && names.includes(service)));
  const task = labels['com.docker.swarm.task.id'];
  const isTask = name.startsWith(`${labels['com.docker.swarm.service.name']}.`) && name.endsWith(`.${task}`);
  const prefixes = [...(isComposed ? [COMPOSE] : []), ...(isTask ? SWARM : [])];
  return Object.keys(labels).filter((key) => prefixes.some((prefix) => key.startsWith(prefix)));
}

/**
 * Removes the labels of the image that do not count. Those that configure weir do only if they allow nothing: an image could claim a port of the
 * host. Those of Compose or Swarm count only if it has set others on the container: it always does, and images that Compose
 * builds have some of them.
 */
export function countedLabels(all: Labels, own: readonly string[], mode: ImageLabelsMode): CountedLabels {
  const claimed = MANAGERS.filter(
    (prefix) => !own.some((key) => key.startsWith(prefix) && !BY_HAND.test(key)),
  );
  const counts = (key: string): boolean =>
    own.includes(key) ||
    countsFromImage(key, all[key] ?? '') ||
    (mode === 'count' && !configuresWeir(key) && !claimed.some((prefix) => key.startsWith(prefix)));
  const entries = Object.entries(all);
  const missing = entries.filter(([key]) => configuresWeir(key) && !counts(key));
  const imageRules = readPolicyTexts(Object.fromEntries(missing));
  const ignoredLabels = missing.map(([key]) => key).filter((key) => !isPolicyKey(key));
  return {
    labels: Object.fromEntries(entries.filter(([key]) => counts(key))),
    ...(ignoredLabels.length > 0 && { ignoredLabels }),
    ...(Object.keys(imageRules).length > 0 && { imageRules }),
  };
}
