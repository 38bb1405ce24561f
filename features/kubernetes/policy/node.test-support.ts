/** A node without a kernel: `Policies` on the client's collections, with verdicts from `resolve` and `decide`. */
import { cidrContains, Listeners, parseCidr } from '../../../base/core/index.ts';
import { PolicyTooLargeError } from '../../../network/datapath/index.ts';
import {
  canonicalLabels,
  CidrIdentities,
  FIRST_ENDPOINT_IDENTITY,
  RESERVED,
} from '../../../base/identity/index.ts';
import { compile, decide, EndpointIndex, resolve, resolver } from '../../../policy/index.ts';
import type { Direction, Peer, PolicyContext, Resolution, Rule } from '../../../policy/index.ts';
import { type Kind, Objects } from '../client/collection.ts';
import { Policies, type PoliciesOptions } from './policies.ts';

export const HOST = '192.0.2.1';
export const OTHER_HOST = '192.0.2.2';
const CONTEXT: PolicyContext = { mode: 'default', groupOf: () => 1, isSpanned: () => true };
const PROTOCOLS: Record<string, number> = { TCP: 6, UDP: 17, SCTP: 132 };
const NO_SERVER = { request: () => Promise.reject(new Error('no server')) };

export interface Pod {
  namespace: string;
  address: string;
  labels?: Record<string, string>;
  /** By PROTOCOL.NAME, in lower case. */
  ports?: Record<string, number>;
}

export interface Received {
  metadata: { name: string; namespace?: string; labels?: object };
  [field: string]: unknown;
}

interface Resolved {
  ranges: (Peer & { cidr: string })[];
  resolve: (subject: Peer) => Resolution;
}

export class TestNode {
  readonly policies: Policies;
  readonly events: string[] = [];
  /** Number of changes of the rules in force. */
  changes = 0;
  rules: readonly Rule[] = [];
  /** The rules that are not of Kubernetes. They decide no verdict here. */
  imported: readonly Rule[] = [];
  /** Throws to refuse rules, as the kernel's maps may. */
  check: (rules: readonly Rule[]) => void = () => {};
  readonly onApplied = new Listeners();
  readonly onFull = new Listeners<[added: Peer | undefined], boolean>();
  readonly #collections = new Map<string, Objects<unknown>>();
  readonly #containers = new Map<string, { labels: string[]; peer: Peer }>();
  readonly #onIdentity = new Listeners<[labels: readonly string[]]>();
  #resolved: Resolved | undefined;

  constructor(options: Partial<PoliciesOptions> = {}) {
    const { capacity = 100_000 } = options;
    const [peers, rules] = [(): Peer[] => this.#peers(), (): readonly Rule[] => this.rules];
    const imported = (): readonly Rule[] => this.imported;
    this.policies = new Policies({
      view: {
        watch: <T>(kind: Kind<T>) => {
          const objects = new Objects(kind, NO_SERVER);
          this.#collections.set(kind.name, objects as Objects<unknown>);
          return objects;
        },
        event: ({ name }, _reason, message) => void this.events.push(`${name}: ${message}`),
      },
      enforcement: {
        get identities() {
          return { local: peers(), all: new EndpointIndex(peers()) };
        },
        get rules() {
          return [...imported(), ...rules()];
        },
        get ofKubernetes() {
          return rules();
        },
        setKubernetes: (next) => this.#enforce(next, capacity),
        onIdentity: this.#onIdentity,
        onApplied: this.onApplied,
        onFull: this.onFull,
      },
      capacity,
      podSubnets: () => ['10.1.0.0/16', 'fd01::/64'],
      hostAddresses: () => ['127.0.0.1', '10.1.0.1', 'fe80::1', HOST],
      requireProxy: () => {},
      declaredBy: () => [],
      useLabels: async () => {},
      ...options,
    });
    this.policies.onBlocks.add(async () => {
      for (const [address, { labels }] of this.#containers) this.addContainer(address, labels);
    });
  }

  /** Replaces objects, and puts them into force. */
  async set(objects: Record<string, Received[]>): Promise<void> {
    this.replace(objects);
    await this.policies.update();
  }

  /** Replaces the objects of kinds, by their names. All other kinds become known too, except one. */
  replace(objects: Record<string, Received[]>, unknown?: string): void {
    for (const [name, collection] of this.#collections) {
      if (name === unknown || (objects[name] === undefined && collection.isKnown)) continue;
      const keyOf = ({ metadata }: Received): string =>
        [metadata.namespace ?? [], metadata.name].flat().join('/');
      collection.replace(new Map(objects[name]?.map((each) => [keyOf(each), collection.kind.reduce(each)])));
    }
  }

  /** A namespace has the label `team` with its name. */
  addPod({ namespace, address, labels = {}, ports = {} }: Pod): string {
    return this.addContainer(address, [
      ...Object.entries(labels).map(([key, value]) => `k8s:${key}=${value}`),
      ...Object.entries(ports).map(([key, value]) => `k8s:weir.port.${key}=${value}`),
      `k8s:io.kubernetes.pod.namespace=${namespace}`,
      `k8s:io.cilium.k8s.namespace.labels.team=${namespace}`,
    ]);
  }

  addContainer(address: string, labels: string[]): string {
    const all = canonicalLabels([
      ...labels,
      'weir:network=kubernetes',
      ...this.policies.addressLabels(labels, [address]),
    ]);
    const id = this.#containers.get(address)?.peer.id ?? FIRST_ENDPOINT_IDENTITY + this.#containers.size;
    this.#onIdentity.emit(all);
    this.#containers.set(address, { labels, peer: { id, labels: all } });
    this.#resolved = undefined;
    return address;
  }

  /** Returns the verdict of the container with the address `own` on a connection with any address. */
  allows(own: string, direction: Direction, other: string, port = 'TCP/80'): boolean {
    const { ranges, resolve: resolveOne } = (this.#resolved ??= this.#resolve());
    const [range] = ranges
      .filter(({ cidr }) => cidrContains(parseCidr(cidr), other))
      .toSorted((a, b) => parseCidr(b.cidr).length - parseCidr(a.cidr).length);
    const hosts: Record<string, Peer> = {
      [HOST]: { id: RESERVED.host, labels: [] },
      [OTHER_HOST]: { id: RESERVED['remote-node'], labels: [], ...(range && { range: range.id }) },
    };
    const container = this.#containers.get(other)?.peer;
    const peer = container ?? hosts[other] ?? range ?? { id: RESERVED.world, labels: [] };
    const { entries } = resolveOne(this.#containers.get(own)!.peer);
    const [protocol = '', number] = port.split('/');
    const query = {
      direction,
      peer,
      sameNetwork: container !== undefined,
      protocol: PROTOCOLS[protocol]!,
      port: Number(number),
    };
    return decide(entries, query).verdict === 'allow';
  }

  #resolve(): Resolved {
    const compiled = compile(this.rules);
    const ranges = new CidrIdentities([]).replace(compiled.cidrs).map((range) => ({ ...range, labels: [] }));
    return { ranges, resolve: resolver(compiled, [...this.#peers(), ...ranges], CONTEXT) };
  }

  #peers(): Peer[] {
    return [...this.#containers.values()].map(({ peer }) => peer);
  }

  #enforce(rules: readonly Rule[], capacity: number): void {
    this.check(rules);
    const [compiled, peers] = [compile(rules), this.#peers()];
    const size = peers.reduce((sum, peer) => sum + resolve(compiled, peer, peers, CONTEXT).entries.length, 0);
    if (size > capacity) throw new PolicyTooLargeError(size, capacity);
    this.rules = rules;
    this.changes++;
    this.#resolved = undefined;
  }
}
