/**
 * Makes an `ipBlock` match pods and this host. The datapath knows those by identity, not by address, so a pod gets a label
 * for each block that contains it. Rules only require such labels, so a pod that still lacks one is denied.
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

  /** Returns how many addresses it has of the subnets of its family. */
  shareOf(subnets: readonly Cidr[]): 'none' | 'some' | 'all' {
    const own = subnets.filter(({ family }) => family === this.#cidr.family);
    if (own.every((subnet) => !cidrsOverlap(this.#cidr, subnet) || this.#excludes(subnet))) return 'none';
    const isWhole = (subnet: Cidr): boolean =>
      cidrContains(this.#cidr, subnet) && !this.#except.some((except) => cidrsOverlap(except, subnet));
    return own.every(isWhole) ? 'all' : 'some';
  }

  /** All addresses of a host are one peer. So an exception for one of them is an exception for the host. */
  containsHost(addresses: readonly Cidr[]): boolean {
    return addresses.some((each) => this.contains(each)) && !addresses.some((each) => this.#excludes(each));
  }

  #excludes(inner: Cidr): boolean {
    return this.#except.some((except) => cidrContains(except, inner));
  }
}
