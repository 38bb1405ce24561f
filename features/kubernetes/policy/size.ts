/** Estimates the entries that rules need in the policy map, without computing them: there may be billions. */
import {
  compile,
  type CompiledItem,
  type EndpointIndex,
  type Peer,
  type Rule,
} from '../../../policy/index.ts';

export interface Size {
  /** For the pods that this host has. */
  entries: number;
  /** For one pod, by its largest rule. */
  perPod: number;
}

export function measureRules(
  rules: readonly Rule[],
  local: readonly Peer[],
  all: Pick<EndpointIndex, 'matching'>,
): Size {
  const entriesOf = ({ peers, ports }: CompiledItem): number => {
    const pods = new Set(peers.selectors.flatMap((selector) => all.matching(selector)));
    return (peers.ids.length + peers.ranges.length + peers.names.length + pods.size) * ports.length;
  };
  const size = { entries: 0, perPod: 0 };
  for (const { subject, items } of compile(rules).rules) {
    const perPod = [...items.ingress, ...items.egress].reduce((sum, item) => sum + entriesOf(item), 0);
    size.entries += perPod * local.filter((peer) => subject.matches(peer)).length;
    size.perPod = Math.max(size.perPod, perPod);
  }
  return size;
}
