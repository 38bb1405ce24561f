/** The parts of items in labels that name a cluster. */
import { CLUSTER_LABEL } from '../../base/identity/index.ts';
import type { LabelSelector } from '../rule.ts';
import { invalidItem } from './invalid-item.ts';

const EVERY_CLUSTER = '*';

/** Limits a selector to a cluster, or extends it to all with `*`. */
export function inCluster(
  cluster: string,
  { matchLabels = {}, matchExpressions }: LabelSelector,
): LabelSelector {
  if (Object.hasOwn(matchLabels, CLUSTER_LABEL) || matchExpressions !== undefined)
    throw invalidItem('the cluster is there twice', 'write an item for each cluster');
  if (cluster === EVERY_CLUSTER)
    return { matchLabels, matchExpressions: [{ key: CLUSTER_LABEL, operator: 'Exists' }] };
  if (/^[-\w.]+$/.test(cluster)) return { matchLabels: { ...matchLabels, [CLUSTER_LABEL]: cluster } };
  throw invalidItem(
    `${JSON.stringify(cluster)} is not the name of a cluster`,
    'write a name that `weir mesh status` shows, or * for all',
  );
}

/** Returns the hint for a DNS name that ends with `.weir`. */
export function weirNameHint(name: string): string {
  const [, container, cluster] = /^([-\w]+)\.([-\w]+)\.weir$/.exec(name) ?? [];
  const hint = 'write its containers: a container, a Compose service, or key=value';
  return cluster === undefined ? hint : `${hint}; if ${cluster} is a cluster, write ${container}@${cluster}`;
}
