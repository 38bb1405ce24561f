/** The hint for an item that would allow a container if that were in this cluster. */
import { CLUSTER_LABEL, clusterOf } from '../../identity/index.ts';
import { Selector } from '../resolve/selector.ts';
import { validItem } from './item-spelling.ts';
import type { RuleMistake } from './rule-mistake.ts';

/** `peer` are the labels of the other end of a denied connection. */
export function missingCluster(item: string, peer: readonly string[], port = 0): RuleMistake | undefined {
  const cluster = clusterOf(peer);
  if (cluster === undefined || selects(item, peer, port)) return undefined;
  const isEveryone = /^cluster(?=[:/]|$)/.test(item);
  const label = item.replace(new RegExp(String.raw`@${cluster}(?=[:/\s]|$)`), '');
  const meant = [
    isEveryone
      ? item.replace('cluster', `${CLUSTER_LABEL}=${cluster}`)
      : item.replace(/^[-\w.]+(?=[:/\s]|$)/, `$&@${cluster}`),
    ...[item, label].map((each) => `${CLUSTER_LABEL}=${cluster}+${each}`),
  ].find((each) => selects(each, peer, port));
  return meant === undefined
    ? undefined
    : { message: `it does not include cluster ${cluster}`, hint: `add ${meant}` };
}

function selects(item: string, peer: readonly string[], port: number): boolean {
  const { endpoints = [], orInCluster = [], toPorts: [rule] = [] } = validItem(item) ?? {};
  const hasPort = rule?.ports.some(
    ({ port: first, endPort = Number(first) }) => first === '0' || (Number(first) <= port && port <= endPort),
  );
  return (
    hasPort !== false && [...endpoints, ...orInCluster].some((each) => new Selector(each).matchesLabels(peer))
  );
}
