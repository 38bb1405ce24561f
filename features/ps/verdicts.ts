/**
 * Summarizes what the policy map allows for the containers of this host. It reads the entries in force, not the rules, so
 * the result does not depend on how a rule is written or where it comes from.
 */
import { cidrContains, type Family, parseCidr, remembering, TCP } from '../../base/core/index.ts';
import { RESERVED } from '../../base/identity/index.ts';
import type { Datapath } from '../../network/datapath/index.ts';
import {
  classifyPeer,
  decide,
  type Direction,
  type Openness,
  type Peer,
  PEER_ANY,
  PEER_HIDDEN,
  PEER_NETWORK,
  PUBLIC_NAMES,
  type Query,
  resolve,
  RuleIndex,
  shareOpenNetwork,
} from '../../policy/index.ts';

export interface VerdictSources {
  enforcement: Pick<Datapath['enforcement'], 'compiled' | 'context' | 'enforced' | 'hasNames' | 'ranges'> & {
    identities: { all: Iterable<Peer> };
  };
  policyMap: Pick<Datapath['policyMap'], 'entriesFor'>;
}

/**
 * Public and private addresses of each family, and ports, that stand for "everything". Samples also catch rules that
 * leave out a single address or port, and they can only err towards "open".
 */
const SAMPLE_ADDRESSES = [
  ['44.71.3.9', '199.71.3.9', '10.171.3.9', '172.29.171.9', '192.168.171.9'],
  ['2a71:3::9', 'fd71:3::9'],
];
const SAMPLE_PORTS = [80, 443, 871, 7193, 47_193];

const reserved = (name: keyof typeof RESERVED): Peer => ({ id: RESERVED[name], labels: [] });
/** An address whose DNS name only a rule for all names matches. */
const ANY_NAME: Peer = {
  ...reserved('world-ipv4'),
  named: { selectors: ['*', '**', PUBLIC_NAMES], within: undefined },
};

/** It caches the address ranges of the policy, so create one for each list. */
export class Verdicts {
  readonly #sources: VerdictSources;
  /** The address ranges of all rules, the narrowest first. */
  readonly #ranges: (Peer & { cidr: string; parsed: ReturnType<typeof parseCidr> })[];
  readonly #peerAt = remembering(
    (address: string): Peer =>
      this.#ranges.find(({ parsed }) => cidrContains(parsed, address)) ?? reserved('world'),
  );
  /** Returns the next wider range, whose verdict a range has unless a rule of the container names it. */
  readonly #around = remembering((at: number): Peer => {
    const inner = this.#ranges[at]!.parsed;
    return (
      this.#ranges.find(({ parsed }, other) => other > at && cidrContains(parsed, inner)) ?? reserved('world')
    );
  });

  constructor(sources: VerdictSources) {
    this.#sources = sources;
    this.#ranges = sources.enforcement.ranges
      .map(({ id, cidr }) => ({ id, cidr, labels: [], parsed: parseCidr(cidr) }))
      .toSorted((a, b) => b.parsed.length - a.parsed.length);
  }

  hasDefaultDeny({ id }: Peer, direction: Direction): boolean {
    return this.#sources.enforcement.enforced(id)[direction];
  }

  hasDenyRules(subject: Peer, direction: Direction): boolean {
    const rules = RuleIndex.of(this.#sources.enforcement.compiled.rules).selecting(subject);
    return rules.some(({ rule }) => rule.isDefault !== true && (rule[`${direction}Deny`] ?? []).length > 0);
  }

  /** Whether one entry denies all peers and ports, which no other rule can override. */
  deniesAll({ id }: Peer, direction: Direction): boolean {
    return this.#sources.policyMap
      .entriesFor(id, [PEER_ANY])
      .some((entry) => entry.direction === direction && entry.verdict === 'deny' && entry.protocol === 0);
  }

  /** Whether all TCP ports are allowed for every external address of a family, or for every DNS name. */
  allowsAll(subject: Peer, direction: Direction): boolean {
    const { enforcement } = this.#sources;
    const queries = (peer: Peer): Query[] =>
      SAMPLE_PORTS.map((port) => ({
        direction,
        peer,
        sameNetwork: false,
        protocol: TCP,
        port,
        published: direction === 'ingress',
      }));
    const isOpen = (address: string): boolean =>
      queries(this.#peerAt(address)).every((query) => this.#allows(subject, query));
    if (SAMPLE_ADDRESSES.some((family) => family.every(isOpen))) return true;
    if (direction === 'ingress' || !enforcement.hasNames(subject.id)) return false;
    const resolved = resolve(enforcement.compiled, subject, [ANY_NAME], enforcement.context);
    const entries = resolved.entries.filter(
      ({ peer, verdict }) => peer === ANY_NAME.id || verdict === 'deny',
    );
    return queries(ANY_NAME).every((query) => decide(entries, query).verdict === 'allow');
  }

  /** Returns the clients that the container's rules admit to a published port. */
  clientsOf(subject: Peer, port: Pick<Query, 'protocol' | 'port'>, family: Family): Openness {
    const { context } = this.#sources.enforcement;
    const admits = (peer: Peer, sameNetwork = false): boolean =>
      this.#allows(subject, { ...port, direction: 'ingress', peer, sameNetwork, published: true });
    const isPublic = admits(reserved('world'));
    const [allowed, except]: [string[], string[]] = [[], []];
    const own = this.#ranges.flatMap((range, at) =>
      range.parsed.family === family ? { range, at, isAdmitted: admits(range) } : [],
    );
    if (own.some(({ isAdmitted }) => isAdmitted !== isPublic))
      for (const { range, at, isAdmitted } of own)
        if (isAdmitted !== admits(this.#around(at))) (isAdmitted ? allowed : except).push(range.cidr);
    if (isPublic || allowed.some((cidr) => cidr.endsWith('/0')))
      return {
        openTo: ['all', ...allowed.filter((cidr) => !cidr.endsWith('/0'))],
        except: admits(reserved('host')) ? except : [...except, 'host'],
      };
    const hosts = (['remote-node', 'host'] as const).filter((name) => admits(reserved(name)));
    const hasContainers = this.#possibleClients(subject, port).some((peer) =>
      admits(peer, shareOpenNetwork(peer, subject, context)),
    );
    return { openTo: [...allowed, ...hosts, ...(hasContainers ? ['containers'] : [])], except };
  }

  /** Whether the rules admit the clients that Docker hides at a port on a bridge. */
  admitsHidden(subject: Peer, port: Pick<Query, 'protocol' | 'port'>): boolean {
    const client = {
      peer: reserved('world'),
      sameNetwork: false,
      published: true,
      bridged: true,
      hidden: true,
    };
    return this.#allows(subject, { ...port, direction: 'ingress', ...client });
  }

  /** Returns the containers for which an entry may allow a port. Deciding on each container of a large host is slow. */
  #possibleClients(subject: Peer, { protocol }: Pick<Query, 'protocol'>): Peer[] {
    const all = [...this.#sources.enforcement.identities.all];
    const allowed = new Set(
      this.#sources.policyMap
        .entriesFor(subject.id, [PEER_ANY, PEER_NETWORK, ...all.map(({ id }) => id)])
        .filter(
          (entry) =>
            entry.direction === 'ingress' &&
            entry.verdict !== 'deny' &&
            [0, protocol].includes(entry.protocol),
        )
        .map(({ peer }) => peer),
    );
    return allowed.has(PEER_ANY) || allowed.has(PEER_NETWORK) ? all : all.filter(({ id }) => allowed.has(id));
  }

  #allows(subject: Peer, query: Query): boolean {
    const peers = [
      query.peer.id,
      classifyPeer(query.peer, query.sameNetwork),
      PEER_ANY,
      ...(query.hidden ? [PEER_HIDDEN] : []),
    ];
    const entries = this.#sources.policyMap.entriesFor(subject.id, peers);
    return entries.length > 0 && decide(entries, query).verdict === 'allow';
  }
}
