/**
 * Makes the `ipBlock` of a Kubernetes NetworkPolicy, a CIDR with exceptions, match pods and this host. weir's datapath
 * knows those by their identity, so a rule on addresses alone would never match them.
 *
 * Instead, a pod gets a label for each block that contains its address, and the rule selects that label. For example,
 * the block 10.244.1.0/24 gives the pod 10.244.1.7 the label `weir:ip-block=10.244.1.0/24`. A rule only ever requires
 * such a label, never its absence, so a pod that does not have it yet is denied.
 */
import { createHash } from 'node:crypto';
import { type Cidr, cidrContains, cidrsOverlap, parseCidr } from '../../../base/core/index.ts';
import { ALL_PODS, type CidrRange, intersectSelectors, type LabelSelector } from '../../../policy/index.ts';

const BLOCK_LABEL = 'weir:ip-block';

export class IpBlock {
  readonly #cidr: Cidr;
  readonly #except: Cidr[];
  readonly #name: string;

  constructor({ cidr, except = [] }: CidrRange) {
    this.#cidr = parseCidr(cidr);
    this.#except = except.map(parseCidr);
    const hash = createHash('sha256').update(except.toSorted().join()).digest('hex').slice(0, 24);
    this.#name = except.length === 0 ? cidr : `${cidr}-except-${hash}`;
  }

  get label(): string {
    return `${BLOCK_LABEL}=${this.#name}`;
  }

  /** Selects the pods that have its label. */
  get selector(): LabelSelector {
    return intersectSelectors({ matchLabels: { [BLOCK_LABEL]: this.#name } }, ALL_PODS);
  }

  contains(address: Cidr): boolean {
    return cidrContains(this.#cidr, address) && !this.#excludes(address);
  }

  /** Returns how much of the given subnets the block contains. Only subnets of its own address family count. */
  shareOf(subnets: readonly Cidr[]): 'none' | 'some' | 'all' {
    const sameFamily = subnets.filter(({ family }) => family === this.#cidr.family);
    if (sameFamily.every((subnet) => !cidrsOverlap(this.#cidr, subnet) || this.#excludes(subnet)))
      return 'none';
    const isWhole = (subnet: Cidr): boolean =>
      cidrContains(this.#cidr, subnet) && !this.#except.some((except) => cidrsOverlap(except, subnet));
    return sameFamily.every(isWhole) ? 'all' : 'some';
  }

  /** Returns whether the block contains this host. All its addresses are one peer, so excluding one excludes the host. */
  containsHost(addresses: readonly Cidr[]): boolean {
    return addresses.some((each) => this.contains(each)) && !addresses.some((each) => this.#excludes(each));
  }

  #excludes(inner: Cidr): boolean {
    return this.#except.some((except) => cidrContains(except, inner));
  }
}
