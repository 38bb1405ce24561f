/**
 * Decides which labels of a container take effect. Docker merges the labels of the image into those of the container,
 * but an image must not be able to configure weir or to pose as a Compose service.
 *
 * In the names here, a label "counts" if it takes effect. A container's "own" labels are those that do not come from
 * its image. A "manager" is Compose or Swarm.
 */
import { countsFromImage } from '../../base/core/index.ts';
import { isPolicyKey, readPolicyTexts } from '../../policy/index.ts';
import type { Container } from './contract.ts';

export type Labels = Record<string, string>;

/** The labels of a container, as they take effect. */
export type CountedLabels = Pick<
  Container,
  'labels' | 'ignoredLabels' | 'imageRules' | 'hookOf' | 'isOneOff' | 'series'
>;

/** Whether image labels count as labels of the container (`--image-labels`). */
export type ImageLabelsMode = 'count' | 'ignore';

const WEIR = 'weir.';
const COMPOSE = 'com.docker.compose.';
const SWARM = ['com.docker.swarm.', 'com.docker.stack.'];
/** Compose and Swarm set labels with these prefixes, by which rules find services. */
const MANAGERS = [COMPOSE, ...SWARM];
/** The labels of Compose and Swarm that users also set by hand, for example to list a container under a project. */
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

/**
 * Returns the keys of the container's own labels. Docker merges them with the image's, so a label that equals one of
 * the image does not count as the container's own, even if the user set it.
 */
export function ownKeys(labels: Labels, ofImage: Labels): string[] {
  return Object.keys(labels).filter((key) => !Object.hasOwn(ofImage, key) || ofImage[key] !== labels[key]);
}

/**
 * Returns the keys of the Compose and Swarm labels if the container's name or aliases confirm that Compose or Swarm
 * created it. An image cannot set these names. `aliases` has the container's aliases by network name.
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
 * Removes the image's labels that must not take effect. `own` has the keys of the container's own labels.
 *
 * An image's `weir.…` label counts only if it allows nothing. Otherwise an image could, for example, publish a port of
 * the host with `weir.publish`.
 *
 * An image that Compose has built carries some of Compose's labels, even when it is started with plain `docker run`. So
 * an image's Compose or Swarm label counts only if that tool has also set other labels on the container itself, which
 * it does for every container that it creates.
 */
export function countedLabels(all: Labels, own: readonly string[], mode: ImageLabelsMode): CountedLabels {
  // The label prefixes of the tools that have not labelled this container themselves. Labels with these prefixes do not
  // count if they come from the image.
  const unconfirmed = MANAGERS.filter(
    (prefix) => !own.some((key) => key.startsWith(prefix) && !BY_HAND.test(key)),
  );
  const counts = (key: string): boolean =>
    own.includes(key) ||
    countsFromImage(key, all[key] ?? '') ||
    (mode === 'count' && !configuresWeir(key) && !unconfirmed.some((prefix) => key.startsWith(prefix)));
  const entries = Object.entries(all);
  const rejectedWeirLabels = entries.filter(([key]) => configuresWeir(key) && !counts(key));
  const imageRules = readPolicyTexts(Object.fromEntries(rejectedWeirLabels));
  const ignoredLabels = rejectedWeirLabels.map(([key]) => key).filter((key) => !isPolicyKey(key));
  return {
    labels: Object.fromEntries(entries.filter(([key]) => counts(key))),
    ...(ignoredLabels.length > 0 && { ignoredLabels }),
    ...(Object.keys(imageRules).length > 0 && { imageRules }),
  };
}
