/**
 * Enforces Kubernetes' NetworkPolicy objects and Cilium's policy objects on this node, beside the rules of
 * `weir policy import`. Until the objects have been read from the API server or its local cache (the "view"), all pods
 * are isolated.
 *
 * Each object gets a `Translation` with its rules. These also depend on "facts", such as Services and named ports
 * (facts.ts), and are rebuilt when a fact changes. admission.ts puts into force the objects that fit into the BPF
 * policy map. An object that is invalid or too large allows nothing, and gets a Kubernetes Event.
 *
 * An "identity" is the set of labels by which rules select a pod. A "block" is an `ipBlock` of a NetworkPolicy; the
 * pods whose address it contains get a label for it (ip-blocks.ts).
 */
import { type api, Listeners, parseCidr, type Supervisor, type Task } from '../../../base/core/index.ts';
import { POD_NAMESPACE_KEY, POD_SOURCE } from '../../../base/identity/index.ts';
import type { Datapath } from '../../../network/datapath/index.ts';
import { ALL_PODS, API_VERSIONS, type ApiObject, type Peer, type Rule } from '../../../policy/index.ts';
import type { Collection, Kind } from '../client/collection.ts';
import type { View } from '../client/view.ts';
import { ENDPOINT_SLICES, SERVICES } from '../services/kinds.ts';
import { Admission, hasNames } from './admission.ts';
import { Facts } from './facts.ts';
import type { IpBlock } from './ip-blocks.ts';
import { isSameList, Translation } from './translation.ts';

/** The interval at which objects that lacked space or the proxy are tried again. */
const RETRY_MS = 30_000;
const MAX_NAMED_IN_STATUS = 5;

/**
 * The rule that isolates all pods until the policy objects are known. It is not a deny rule, which would also stop
 * kubelet's probes.
 */
const ALL_CLOSED: Rule = {
  labels: ['weir:kubernetes=policy-unknown'],
  endpointSelector: ALL_PODS,
  ingress: [{ fromEntities: ['host'] }],
  egress: [{}],
  isOfKubernetes: true,
};

export interface PoliciesOptions {
  view: Pick<View, 'watch' | 'event'>;
  enforcement: Pick<
    Datapath['enforcement'],
    'identities' | 'rules' | 'ofKubernetes' | 'setKubernetes' | 'onApplied' | 'onIdentity' | 'onFull'
  >;
  /** The size of the policy map. */
  capacity: number;
  podSubnets: () => readonly string[];
  hostAddresses: () => readonly string[];
  /** Throws if this host lacks the proxy for these rules. */
  requireProxy: (rules: readonly Rule[]) => void;
  /** Returns the rules that an identity has because of its annotations or labels. */
  declaredBy: (labels: readonly string[]) => Rule[];
  /** Resolves when identities have the labels that these rules name. */
  useLabels: (rules: readonly Rule[]) => Promise<void>;
}

export class Policies {
  /** Called when `addressLabels` may have other results. A listener resolves when the pods have them. */
  readonly onBlocks = new Listeners<[], Promise<void>>();
  readonly #options: PoliciesOptions;
  readonly #objects: Collection<ApiObject>[];
  readonly #requiredCollections: Pick<Collection<unknown>, 'isKnown'>[];
  readonly #facts: Facts;
  readonly #admission: Admission;
  #translations = new Map<ApiObject, Translation>();
  /** The objects whose rules are not in force yet. */
  readonly #changed = new Set<Translation>();
  #blocks = new Map<string, IpBlock>();
  /** The labels of the blocks that all pods of this host were compared with. */
  #appliedBlockLabels: string[] = [];
  /** Whether an identity of any host declares rules with DNS names. It may stay set until the next `retry`. */
  #isNamesDeclared = false;
  /** Whether the objects have been read. `#isKnown` is set later, when their rules are in force. */
  #hasObjects = false;
  #isKnown = false;
  #tasks: Task[] = [];

  constructor(options: PoliciesOptions) {
    const { view, enforcement } = options;
    const [services, slices] = [view.watch(SERVICES), view.watch(ENDPOINT_SLICES)];
    this.#options = options;
    this.#objects = POLICY_KINDS.map((kind) => view.watch(kind));
    this.#requiredCollections = [...this.#objects, services, slices];
    this.#facts = new Facts({ ...options, services, slices, identities: () => enforcement.identities.all });
    this.#admission = new Admission({
      ...options,
      translations: () => [...this.#translations.values()],
      others: () => (this.#hasObjects ? [] : [ALL_CLOSED]),
      hasOtherNames: () =>
        this.#isNamesDeclared || enforcement.rules.some((rule) => !rule.isOfKubernetes && hasNames(rule)),
    });
    enforcement.onApplied.add(() => this.wake());
    for (const { onChange } of [...this.#objects, services, slices]) onChange.add(() => this.wake());
    enforcement.onIdentity.add((labels) => this.#addIdentity(labels));
    enforcement.onFull.add((added) => this.#makeSpace(added));
  }

  /** Whether the objects are known and in force. Until then, all pods are isolated. */
  get isKnown(): boolean {
    return this.#isKnown;
  }

  /** Returns the labels that a container gets for the ipBlocks around its addresses; none if it is no pod. */
  addressLabels(labels: readonly string[], addresses: readonly string[]): string[] {
    if (!labels.some((label) => label.startsWith(`${POD_SOURCE}:${POD_NAMESPACE_KEY}=`))) return [];
    const own = addresses.map(parseCidr);
    return [...this.#blocks].flatMap(([label, block]) =>
      own.some((each) => block.contains(each)) ? label : [],
    );
  }

  /** Puts the current objects into force. Calls must not overlap. */
  async update(): Promise<void> {
    this.#facts.readAddresses();
    if (this.#requiredCollections.every(({ isKnown }) => isKnown)) await this.#readObjects();
    const changed = this.#apply();
    this.#isKnown = this.#hasObjects;
    this.#postEvents();
    await this.#options.useLabels(changed.flatMap(({ rules }) => rules)); // the selectors of Services
    const labels = [...this.#blocks.keys()];
    if (isSameList(labels, this.#appliedBlockLabels)) return;
    this.#appliedBlockLabels = ['']; // equal to no list of labels, in case that a listener fails halfway
    await Promise.all(this.onBlocks.emit());
    this.#appliedBlockLabels = labels;
  }

  /** Checks the sizes of all objects again. Call it when the identities are restored. */
  review(): void {
    for (const each of this.#translations.values()) this.#changed.add(each);
    this.#apply();
  }

  start(supervisor: Supervisor): void {
    const retry = { name: 'try policies of Kubernetes again', afterMs: RETRY_MS, everyMs: RETRY_MS };
    this.#tasks = [
      supervisor.start({
        name: 'apply the policy of Kubernetes',
        run: () => this.update(),
        maxRetryMs: 5000,
        isVital: true,
      }),
      supervisor.start({ ...retry, run: () => this.retry() }),
    ];
  }

  /** Schedules an `update`. Call it when `podSubnets` or `hostAddresses` may have changed. */
  wake(): void {
    this.#tasks[0]?.wake();
  }

  /** Retries the objects that did not fit into the map, or that need a missing proxy. */
  retry(): void {
    this.#facts.prunePorts();
    const { enforcement, declaredBy } = this.#options;
    this.#isNamesDeclared = [...enforcement.identities.all].some(({ labels }) =>
      declaredBy(labels).some(hasNames),
    );
    for (const each of this.#translations.values()) if (each.retry()) this.#changed.add(each);
    this.#apply();
    this.wake();
  }

  async stop(): Promise<void> {
    await Promise.all(this.#tasks.map((task) => task.stop()));
  }

  status(): api.Component {
    if (!this.#isKnown)
      return { state: 'failure', message: 'the policy objects are not known yet, so all pods are closed' };
    const bad = [...this.#translations.values()].filter(({ problem }) => problem !== undefined);
    const count = `${this.#translations.size - bad.length} objects in force`;
    const named = bad
      .slice(0, MAX_NAMED_IN_STATUS)
      .map(({ title, problem }) => `${title} allows nothing: ${problem}`);
    const more = bad.length > named.length ? [`${bad.length - named.length} more have an Event`] : [];
    return { state: bad.length > 0 ? 'warning' : 'ok', message: [count, ...named, ...more].join('; ') };
  }

  /**
   * Translates new and changed objects. An unchanged one is still the same JavaScript object in the collection, and so
   * keeps its translation.
   */
  async #readObjects(): Promise<void> {
    const { requireProxy, useLabels } = this.#options;
    const next = new Map<ApiObject, Translation>();
    for (const collection of this.#objects)
      for (const [, object] of collection.entries())
        next.set(
          object,
          this.#translations.get(object) ?? new Translation(object, { facts: this.#facts, requireProxy }),
        );
    const added = [...next.values()].filter(({ object }) => !this.#translations.has(object));
    await useLabels(added.flatMap(({ rules }) => rules));
    for (const each of added) {
      each.follow(); // the facts may have changed meanwhile
      this.#changed.add(each);
    }
    this.#translations = next;
    this.#hasObjects = true;
  }

  /** Updates the translations for changed facts and enforces them. Returns those that have changed. */
  #apply(): Translation[] {
    const all = [...this.#translations.values()];
    for (const each of all) if (each.follow(this.#facts.changed)) this.#changed.add(each);
    this.#facts.changed.clear();
    const changed = all.filter((each) => this.#changed.has(each));
    this.#admission.apply(changed);
    this.#changed.clear();
    this.#blocks = new Map(all.flatMap(({ blocks }) => blocks.map((block) => [block.label, block] as const)));
    return changed;
  }

  /** Prepares the rules for a new identity. They need the numbers of its named ports before its first packet. */
  #addIdentity(labels: readonly string[]): void {
    this.#facts.addPorts(labels);
    this.#facts.readAddresses();
    const isFirstWithNames = !this.#isNamesDeclared && this.#options.declaredBy(labels).some(hasNames);
    this.#isNamesDeclared ||= isFirstWithNames;
    if (this.#facts.changed.size === 0 && !isFirstWithNames) return;
    this.wake(); // for labels and Events, or to repeat what fails here
    this.#apply();
  }

  /**
   * Frees space in a full policy map for the identity `added`: the largest object then allows nothing. Returns false if
   * no object is large.
   */
  #makeSpace(added: Peer | undefined): boolean {
    if (!this.#admission.closeLargest(added)) return false;
    this.#apply();
    this.wake();
    return true;
  }

  #postEvents(): void {
    for (const { object, problem } of this.#translations.values()) {
      if (problem === undefined) continue;
      const { spec: _spec, specs: _specs, ...reference } = object;
      const message = `weir does not enforce it as written, and it allows nothing: ${problem}`;
      this.#options.view.event(
        { apiVersion: API_VERSIONS[object.kind], ...reference },
        'PolicyInvalid',
        message,
      );
    }
  }
}

interface Received {
  metadata?: { name?: string; namespace?: string; uid?: string };
  spec?: unknown;
  specs?: unknown;
}

function policyKind(kind: ApiObject['kind'], group: string, name: string): Kind<ApiObject> {
  const reduce = (object: unknown): ApiObject => {
    const { metadata: { name = '', namespace, uid = '' } = {}, spec, specs } = object as Received;
    return { kind, name, ...(namespace !== undefined && { namespace }), uid, spec, specs };
  };
  return {
    name,
    path: `/apis/${group}/${name}`,
    reduce,
    ...(kind !== 'NetworkPolicy' && { isOptional: true }),
  };
}

export const POLICY_KINDS: readonly Kind<ApiObject>[] = [
  policyKind('NetworkPolicy', 'networking.k8s.io/v1', 'networkpolicies'),
  policyKind('CiliumNetworkPolicy', 'cilium.io/v2', 'ciliumnetworkpolicies'),
  policyKind('CiliumClusterwideNetworkPolicy', 'cilium.io/v2', 'ciliumclusterwidenetworkpolicies'),
];
