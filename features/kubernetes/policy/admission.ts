/**
 * Puts Kubernetes' policy objects, such as NetworkPolicies, into force, even if not all of them fit into the policy
 * map. That is the BPF map of fixed size from which the datapath decides on connections. It needs about one entry for
 * each combination of a port, a peer and a local identity (the pods of this host with the same labels). A `Translation`
 * is one object with its rules.
 *
 * Any author can write an object that needs millions of entries. It must not block the others, and ignoring it would
 * leave its pods unprotected. So an object that does not fit is "closed": it is replaced by rules that allow nothing.
 * Objects that exceed the map on their own are closed first, by an estimate. While the rest does not fit, the largest
 * is closed if it needs at least an eighth of the map. If that is not enough, all changed objects are closed, and then
 * admitted again by bisection.
 *
 * Example: a new object allows 100 ports from 200 address ranges to 10 local identities, which is about 200,000
 * entries. If the map is smaller, the object is closed, and all others stay in force.
 */
import { describeError, UserError } from '../../../base/core/index.ts';
import { MapFullError } from '../../../base/kernel/index.ts';
import { type Datapath, PolicyTooLargeError } from '../../../network/datapath/index.ts';
import {
  compile,
  type CompiledItem,
  type EndpointIndex,
  type Peer,
  type Rule,
} from '../../../policy/index.ts';
import { isSameList, type Translation } from './translation.ts';

/**
 * An object that needs at least this fraction of the policy map is large, and may be closed to make space for others.
 */
const LARGE = 1 / 8;

export interface AdmissionOptions {
  enforcement: Pick<Datapath['enforcement'], 'identities' | 'ofKubernetes' | 'setKubernetes'>;
  /** The size of the policy map. */
  capacity: number;
  /** Returns all policy objects with their rules. An object is closed by setting its `excess` to the reason. */
  translations: () => Translation[];
  /** Returns the rules that belong to no object. */
  others: () => Rule[];
  /** Whether rules outside of Kubernetes have DNS names, on any host. */
  hasOtherNames: () => boolean;
}

export class Admission {
  readonly #options: AdmissionOptions;

  constructor(options: AdmissionOptions) {
    this.#options = options;
  }

  /**
   * Puts all objects into force. `changed` are those with new rules. Throws if the policy does not fit even with those
   * closed.
   */
  apply(changed: readonly Translation[]): void {
    const { capacity } = this.#options;
    for (const [each, { entries, perPod }] of this.#sizes(changed))
      if (Math.max(entries, perPod) > capacity) each.excess = this.#describeExcess(Math.max(entries, perPod));
    let error = this.#attempt();
    while (error instanceof PolicyTooLargeError && this.closeLargest()) error = this.#attempt();
    if (error === undefined) return;
    // Close all changed objects, enforce the rest, and then reopen as many as fit.
    const suspects = this.#sizes(changed).map(([each]) => each);
    for (const each of suspects) each.excess = describeError(error);
    this.#enforce();
    this.#admit(suspects);
  }

  /** Closes the largest object if it is large, counting the identity `added` too. Returns whether it has closed one. */
  closeLargest(added?: Peer): boolean {
    const [largest, size] = this.#sizes(this.#options.translations(), added).at(-1) ?? [];
    if (!largest || !size || size.entries < this.#options.capacity * LARGE) return false;
    largest.excess = this.#describeExcess(size.entries);
    return true;
  }

  /** Reopens as many of these closed objects as fit, by bisection. Earlier ones take precedence. */
  #admit(closed: readonly Translation[]): void {
    if (closed.length < 2) return;
    const middle = closed.length >> 1;
    for (const half of [closed.slice(0, middle), closed.slice(middle)]) {
      for (const each of half) each.excess = undefined;
      const error = this.#attempt();
      if (error === undefined) continue;
      for (const each of half) each.excess = describeError(error);
      this.#admit(half);
    }
  }

  /** Tries to enforce the rules. Returns the error if they do not fit. */
  #attempt(): Error | undefined {
    try {
      this.#enforce();
      return undefined;
    } catch (error) {
      if (error instanceof UserError || error instanceof MapFullError) return error;
      throw error;
    }
  }

  #enforce(): void {
    const { enforcement, translations, others, hasOtherNames } = this.#options;
    const rules = [...new Set([...others(), ...translations().flatMap((each) => each.rules)])];
    if (hasOtherNames() || rules.some(hasNames)) rules.push(FROM_AGENTS);
    if (!isSameList(rules, enforcement.ofKubernetes)) enforcement.setKubernetes(rules);
  }

  /** Returns the objects that are not closed with their estimated sizes, the smallest first. */
  #sizes(some: readonly Translation[], added?: Peer): [Translation, Size][] {
    const { local, all } = this.#options.enforcement.identities;
    const subjects = added === undefined ? local : [...local, added];
    return some
      .filter(({ excess }) => excess === undefined)
      .map((each): [Translation, Size] => [each, measureRules(each.rules, subjects, all)])
      .toSorted(([, a], [, b]) => a.entries - b.entries);
  }

  #describeExcess(entries: number): string {
    const space = `the policy map has ${this.#options.capacity} for all rules`;
    return `it needs about ${entries} entries, and ${space}; write ranges of ports and addresses, or increase --bpf-map-size policy=…`;
  }
}

/**
 * Lets other hosts reach the cluster's DNS servers, while rules on DNS exist. For a pod with such a rule, the agent
 * forwards the queries from its host's address, after it has checked the server's ingress rules for the pod.
 */
const FROM_AGENTS: Rule = {
  labels: ['weir:kubernetes=dns-rules'],
  endpointSelector: {
    matchLabels: { 'k8s:io.kubernetes.pod.namespace': 'kube-system', 'k8s:k8s-app': 'kube-dns' },
  },
  ingress: [
    {
      fromEntities: ['remote-node'],
      toPorts: [
        {
          ports: [
            { port: '53', protocol: 'UDP' },
            { port: '53', protocol: 'TCP' },
          ],
        },
      ],
    },
  ],
  enableDefaultDeny: { ingress: false, egress: false },
  isOfKubernetes: true,
};

/** Whether a rule has DNS names or a secret, so that the agent forwards the DNS queries of the pods that it selects. */
export function hasNames({ egress = [], secret }: Rule): boolean {
  return (
    secret !== undefined ||
    egress.some(
      ({ toFQDNs, toPorts = [] }) => toFQDNs !== undefined || toPorts.some(({ rules }) => rules?.dns),
    )
  );
}

export interface Size {
  /** The entries for the pods that this host has. */
  entries: number;
  /** The entries for one pod, by its largest rule. */
  perPod: number;
}

/**
 * Estimates the entries that rules need in the policy map, without computing them: there may be billions. `local` has
 * the identities of this host, and `all` those of all hosts.
 */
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
