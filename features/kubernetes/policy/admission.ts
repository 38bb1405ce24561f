/** Puts the rules of objects into force, and closes the objects for which the maps have no space. */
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

/** The part of the policy map that an object in force must take to be closed in favour of others. */
const LARGE = 1 / 8;

export interface AdmissionOptions {
  enforcement: Pick<Datapath['enforcement'], 'identities' | 'ofKubernetes' | 'setKubernetes'>;
  /** The size of the policy map. */
  capacity: number;
  translations: () => Translation[];
  /** Rules that are of no object. */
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
   * Puts all objects into force; `changed` have other rules than before. Throws if the policy does not fit even with
   * all of them closed.
   */
  apply(changed: readonly Translation[]): void {
    const { capacity } = this.#options;
    for (const [each, { entries, perPod }] of this.#sizes(changed))
      if (Math.max(entries, perPod) > capacity) each.excess = this.#describeExcess(Math.max(entries, perPod));
    let error = this.#attempt();
    while (error instanceof PolicyTooLargeError && this.closeLargest()) error = this.#attempt();
    if (error === undefined) return;
    const suspects = this.#sizes(changed).map(([each]) => each);
    for (const each of suspects) each.excess = describeError(error);
    this.#enforce();
    this.#admit(suspects);
  }

  /** Marks the largest object as closed, if it is large with the identity `added`. Returns whether it was. */
  closeLargest(added?: Peer): boolean {
    const [largest, size] = this.#sizes(this.#options.translations(), added).at(-1) ?? [];
    if (!largest || !size || size.entries < this.#options.capacity * LARGE) return false;
    largest.excess = this.#describeExcess(size.entries);
    return true;
  }

  /** Opens as many of these closed objects as fit, the first ones first. */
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

  /** Returns the error if space is missing. */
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

  /** Returns those that are not closed, the smallest first. */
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
 * Lets other hosts reach the cluster's DNS servers, while rules on DNS exist. The agent sends the queries of such pods
 * from its host, after it has checked the server's ingress rules for the pod.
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

/** Whether the agent forwards the DNS queries of a rule's subjects. */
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

/** Estimates the entries that rules need in the policy map, without computing them: there may be billions. */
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
