/** Puts the rules of objects into force, and closes the objects for which the maps have no space. */
import { describeError, UserError } from '../../../base/core/index.ts';
import { type Datapath, PolicyTooLargeError } from '../../../network/datapath/index.ts';
import { MapFullError } from '../../../base/kernel/index.ts';
import type { Peer, Rule } from '../../../policy/index.ts';
import { withClusterDns } from './cluster-dns.ts';
import { type Size, measureRules } from './size.ts';
import { isSameList, type Translation } from './translation.ts';

/** An object in force is closed in favour of others only if it takes at least this part of the policy map. */
const LARGE = 1 / 8;

export interface AdmissionOptions {
  enforcement: Pick<Datapath['enforcement'], 'identities' | 'ofKubernetes' | 'setKubernetes'>;
  /** Of the policy map. */
  capacity: number;
  translations: () => Translation[];
  /** Rules that are of no object. */
  others: () => Rule[];
}

export class Admission {
  readonly #options: AdmissionOptions;

  constructor(options: AdmissionOptions) {
    this.#options = options;
  }

  /** `changed` have other rules than those in force. Throws if the policy does not fit even with all of them closed. */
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
    const { enforcement, translations, others } = this.#options;
    const rules = withClusterDns([
      ...new Set([...others(), ...translations().flatMap((each) => each.rules)]),
    ]);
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
