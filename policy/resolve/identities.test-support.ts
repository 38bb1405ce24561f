/** Translates peers of the model to peers of the code under test. */
import { cidrContains, parseCidr } from '../../base/core/index.ts';
import { CidrIdentities, RESERVED, canonicalLabels, networkLabel } from '../../base/identity/index.ts';
import type { NameSelectors } from './name-selectors.ts';
import { PUBLIC_NAMES } from './dns-name.ts';
import type { Peer, PolicyContext } from './isolation.ts';
import type { ModelContext, ModelPeer } from './model.test-support.ts';

const FIRST_NAMED = 0x1ff_0000;
const GROUPS: Record<string, number> = { front: 2, back: 3, open1: 1, open2: 1 };

export function contextOf({
  mode,
  closed = [],
}: Pick<ModelContext, 'mode'> & Partial<ModelContext>): PolicyContext {
  return {
    mode,
    groupOf: (network) => GROUPS[network] ?? 0,
    isClosed: (network) => closed.includes(network),
  };
}

/** Allocates identities for peers of the model, as the agent does. */
export class Identities {
  readonly #cidrs: readonly string[];
  readonly #ranges: Peer[];
  readonly #numbers = new Map<string, number>();
  readonly #names: NameSelectors | undefined;

  /** Without `names`, the name of an address has no effect. */
  constructor(cidrs: readonly string[], names?: NameSelectors) {
    this.#names = names;
    this.#cidrs = cidrs;
    this.#ranges = new CidrIdentities().replace([...cidrs]);
  }

  get ranges(): Peer[] {
    return this.#ranges;
  }

  of(peer: ModelPeer): Peer {
    if (peer.kind === 'init') return { id: RESERVED.init, labels: ['reserved:init'] };
    if (peer.kind === 'reserved') return { id: RESERVED[peer.name], labels: [`reserved:${peer.name}`] };
    if (peer.kind === 'address') return this.#ofName(this.#ofAddress(peer.address), peer.name);
    const own = peer.labels.map(([source, key, value]) => `${source}:${key}=${value}`);
    const labels = canonicalLabels([...own, ...peer.networks.map(networkLabel)]);
    return { id: 256 + this.#numberOf(labels.join()), labels };
  }

  #numberOf(key: string): number {
    if (!this.#numbers.has(key)) this.#numbers.set(key, this.#numbers.size);
    return this.#numbers.get(key)!;
  }

  /** An address gets an identity of its own if a rule selects its name. Names below `.lan` have private addresses. */
  #ofName(range: Peer, name: string | undefined): Peer {
    const all = name === undefined ? [] : (this.#names?.selecting(name) ?? []);
    const selectors = name?.endsWith('.lan') ? all.filter((each) => each !== PUBLIC_NAMES) : all;
    if (selectors.length === 0) return range;
    const named = { selectors, within: range.cidr };
    return { id: FIRST_NAMED + this.#numberOf(JSON.stringify(named)), labels: [], named };
  }

  /** Returns the identity of the longest matching CIDR, as the ipcache does. */
  #ofAddress(address: string): Peer {
    const enclosing = this.#cidrs.filter((cidr) => cidrContains(parseCidr(cidr), address));
    const longest = enclosing.toSorted((a, b) => parseCidr(b).length - parseCidr(a).length)[0];
    return (
      this.#ranges.find((range) => range.cidr === longest) ?? {
        id: RESERVED.world,
        labels: ['reserved:world'],
      }
    );
  }
}
