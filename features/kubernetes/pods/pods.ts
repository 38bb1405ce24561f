/**
 * Gives the pods of this Kubernetes node the labels and rules by which weir's policy treats them. weir handles a pod as
 * one container, whose "identity" is the set of labels that rules select. These come from the Pod and Namespace objects
 * of the API server, and the annotations `weir.ingress` and `weir.egress` can add restrictions.
 *
 * The CNI plugin calls `find` when a pod starts. Unlike a Docker container's labels, those of a pod and its namespace
 * can change later; `update` then gives the running pod its new identity. Mistakes in annotations become Kubernetes
 * Events and warnings of `weir status`. The objects are read from the "view", this host's cache of the API server,
 * which after a restart begins with a copy on disk.
 */
import { isDeepStrictEqual } from 'node:util';
import { type api, CONTAINER_LABELS, describeError, Listeners, UserError } from '../../../base/core/index.ts';
import {
  isDerivedPodKey,
  namedPortKey,
  NAMESPACE_LABEL_PREFIX,
  POD_NAMESPACE_KEY,
  SERVICE_ACCOUNT_KEY,
  WORKLOAD_KEY,
  WORKLOAD_KIND_KEY,
} from '../../../base/identity/index.ts';
import type { Container, Endpoints, PodFacts } from '../../../network/endpoint/index.ts';
import {
  checkRestriction,
  type Direction,
  isPolicyKey,
  POLICY_KEYS,
  type PolicyTexts,
  type Presets,
} from '../../../policy/index.ts';
import type { Change, Collection } from '../client/collection.ts';
import type { View } from '../client/view.ts';
import { type Namespace, NAMESPACES, type Pod, podsOfNode } from './kinds.ts';

/** Kubernetes' limit for the length of a label's value. */
const MAX_VALUE = 63;
const DIRECTIONS: readonly Direction[] = ['ingress', 'egress'];

export interface PodsOptions {
  view: Pick<View, 'watch' | 'event'>;
  nodeName: string;
  endpoints: Pick<Endpoints, 'containers' | 'relabel'>;
  /** Emits an endpoint of the datapath after it was activated or removed. */
  onEndpoint: {
    add(listener: (endpoint: { owner?: { containerName: string } | undefined }) => unknown): void;
  };
  presets: { readonly current: Presets | undefined; refresh(): Promise<void> };
  /** Whether the rules from the API server are known. */
  hasPolicy: () => boolean;
  /** Whether the setting `policy-labels` is off. */
  ignoresRules?: boolean;
}

/** A pod, as kubelet names it. */
export interface PodName {
  namespace: string;
  name: string;
  uid: string;
}

/** The Pod and Namespace objects with which a container's labels and rules are known to agree. */
interface Agreed {
  pod: Pod;
  namespace: Namespace;
}

export class Pods {
  /** Called when `update` may have something to do. */
  readonly onChange = new Listeners();
  readonly #options: PodsOptions;
  readonly #pods: Collection<Pod>;
  readonly #namespaces: Collection<Namespace>;
  /** The objects that came from the API server. Those from the copy on disk may be older than a container's labels. */
  readonly #received = new WeakSet<object>();
  /**
   * The objects that each container was last found to match. A change replaces an object, so most pods need no
   * comparison.
   */
  readonly #lastMatched = new WeakMap<Container, Agreed>();
  /** The names of the pods that the next `update` visits: those with a change, a warning or a failure. */
  readonly #due = new Set<string>();
  /** The presets with which all pods were last checked; undefined before the first `update`. */
  #checkedWith: { presets: Presets | undefined } | undefined;
  /** A cache of the mistakes in each pod's annotations, with the presets that they were checked against. */
  readonly #mistakes = new WeakMap<Pod, { presets: Presets | undefined; lines: string[] }>();
  /** Containers whose last change has failed. */
  readonly #unfinished = new Set<string>();
  /** The UIDs of the pods that have had an endpoint. A pod's status stays Running for a moment after it has ended. */
  #attached = new Set<string>();
  /** The size of `#attached` when it was last rebuilt. */
  #rebuiltSize = 0;
  #warnings: string[] = [];

  constructor(options: PodsOptions) {
    this.#options = options;
    this.#pods = options.view.watch(podsOfNode(options.nodeName));
    this.#namespaces = options.view.watch(NAMESPACES);
    this.#pods.onChange.add((changes) =>
      this.#noteChanges(
        changes,
        changes.map(({ key }) => key),
      ),
    );
    this.#namespaces.onChange.add((changes) => this.#noteChanges(changes, this.#podsIn(changes)));
    // An object may change while its pod starts, before the pod has a container that `update` could visit.
    options.onEndpoint.add(({ owner }) => owner && this.#due.add(owner.containerName));
  }

  /** Describes a pod that is about to start. Rejects with UserError LABELS_UNKNOWN or POLICY_LABEL_INVALID. */
  async find(wanted: PodName): Promise<PodFacts & Pick<Container, 'name'> & Pick<Pod, 'nameservers'>> {
    const { presets, hasPolicy } = this.#options;
    const name = podKey(wanted);
    const [pod, namespace] = await this.#fetchObjects(wanted).catch((cause: unknown) => {
      throw new UserError('LABELS_UNKNOWN', `cannot find the labels of pod ${name}`, { cause });
    });
    if (!hasPolicy())
      throw new UserError('LABELS_UNKNOWN', `the policy for pod ${name} is not known yet`, {
        hint: '`weir status` shows what this node cannot read from the API server',
      });
    if (pod.annotations['weir.egress']?.includes('@')) await presets.refresh();
    const [cause] = rulesOfPod(pod, presets.current).mistakes;
    if (cause !== undefined) throw new UserError('POLICY_LABEL_INVALID', `pod ${name}`, { cause });
    const { nameservers } = pod;
    return { name, ...this.#podFacts(wanted, pod, namespace), ...(nameservers && { nameservers }) };
  }

  /** Applies changed labels and annotations. A pod whose object is gone keeps its last ones. Can be repeated after a failure. */
  async update(): Promise<void> {
    const due = this.#takeDue();
    for (const container of due.values()) this.#attached.add(containerPodName(container).uid);
    // removing the UIDs of deleted pods visits all pods, so it waits until many can have accumulated
    if (this.#attached.size > 2 * this.#rebuiltSize) this.#noteAttached();
    for (const id of this.#unfinished) if (!due.has(id)) this.#unfinished.delete(id);
    const visited = [...due.values()];
    const results = await Promise.allSettled(visited.map((each) => this.#updateOne(each)));
    for (const [at, { name }] of visited.entries())
      if (results[at]?.status === 'rejected') this.#due.add(name);
    this.#warnings = visited.flatMap((container) => {
      const warnings = this.#warnAbout(containerPodName(container));
      if (warnings.length > 0) this.#due.add(container.name);
      return warnings;
    });
    for (const result of results) if (result.status === 'rejected') throw result.reason;
  }

  status(): api.Component {
    const [first, ...others] = this.#warnings;
    const message = `pods on node ${this.#options.nodeName}: ${this.#running().size}`;
    const foreign = this.#podsOfOtherPlugins();
    if (foreign.length > 0) {
      const names =
        foreign.slice(0, 3).join(', ') + (foreign.length > 3 ? ` and ${foreign.length - 3} more` : '');
      const remedy = 'delete them, so that they start again with weir';
      return {
        state: 'failure',
        message: `${message}; no policy applies to pods of another network plugin (${names}): ${remedy}`,
      };
    }
    if (first === undefined) return { state: 'ok', message };
    const more = others.length > 0 ? ` (and ${others.length} more)` : '';
    return { state: 'warning', message: `${message}; ${first}${more}` };
  }

  /** Rebuilds `#attached`: adds the pods that have an endpoint, and drops those whose object is deleted. */
  #noteAttached(): void {
    const existing = [...this.#pods.entries()].map(([, pod]) => podUid(pod));
    const running = [...this.#running().values()].map((container) => containerPodName(container).uid);
    this.#attached = new Set([...running, ...existing.filter((uid) => this.#attached.has(uid))]);
    this.#rebuiltSize = this.#attached.size;
  }

  /** Returns the names of the pods that run on this node without an endpoint. */
  #podsOfOtherPlugins(): string[] {
    const { nodeName } = this.#options;
    this.#noteAttached();
    return [...this.#pods.entries()]
      .filter(([, pod]) => pod.isRunning && pod.nodeName === nodeName && !this.#attached.has(podUid(pod)))
      .map(([key]) => key);
  }

  #running(): Map<string, Container> {
    return podsById(this.#options.endpoints.containers());
  }

  /** Records changed objects, and the names of the pods that they concern. */
  #noteChanges(changes: readonly Change<object>[], names: readonly string[]): void {
    for (const { now } of changes) if (now !== undefined) this.#received.add(now);
    for (const name of names) this.#due.add(name);
    this.onChange.emit();
  }

  /** Returns the names of the pods in these namespaces. */
  #podsIn(namespaces: readonly Change<Namespace>[]): string[] {
    const keys = new Set(namespaces.map(({ key }) => key));
    return Array.from(this.#pods.entries(), ([name]) => name).filter((name) => keys.has(name.split('/')[0]!));
  }

  /** Returns the containers that an update has to visit, by ID. At first and with other presets, these are all pods. */
  #takeDue(): Map<string, Container> {
    const [names, presets] = [[...this.#due], this.#options.presets.current];
    const isChecked = this.#checkedWith !== undefined && this.#checkedWith.presets === presets;
    this.#due.clear();
    this.#checkedWith = { presets };
    return isChecked ? podsById(this.#options.endpoints.containers(names)) : this.#running();
  }

  async #fetchObjects(wanted: PodName): Promise<[Pod, Namespace]> {
    const { nodeName } = this.#options;
    if (wanted.uid === '') throw new Error('the runtime sends no K8S_POD_UID');
    const pod = this.#findPod(wanted) ?? (await this.#pods.fetch(podKey(wanted)));
    if (pod === undefined) throw new Error('the API server does not have it');
    if (podUid(pod) !== wanted.uid) throw new Error(`its UID is ${podUid(pod)}, not ${wanted.uid}`);
    if (pod.nodeName !== nodeName)
      throw new Error(
        `it is on node ${JSON.stringify(pod.nodeName)}, and weir was installed for ${nodeName}`,
      );
    const namespace =
      this.#namespaces.get(wanted.namespace) ?? (await this.#namespaces.fetch(wanted.namespace));
    if (namespace === undefined) throw new Error('the API server does not have its namespace');
    return [pod, namespace];
  }

  #findPod(wanted: PodName): Pod | undefined {
    const pod = this.#pods.get(podKey(wanted));
    return pod !== undefined && podUid(pod) === wanted.uid ? pod : undefined;
  }

  /**
   * Returns the labels and rules of a pod. The rules of its annotations may only restrict what policy allows. The same
   * holds for the rules in a Docker image's labels, so they share the field `imageRules`. Missing presets are not
   * checked here, so that a rule applies again when its preset is back.
   */
  #podFacts({ namespace: namespaceName, uid }: PodName, pod: Pod, namespace: Namespace): PodFacts {
    return {
      pod: { uid, labels: labelsOfPod(pod, namespaceName, namespace) },
      imageRules: rulesOfPod(pod, undefined).rules,
    };
  }

  /** Returns a container's new labels and rules; undefined if it needs no change. */
  #changedFacts(container: Container): PodFacts | undefined {
    const name = containerPodName(container);
    const [pod, namespace] = [this.#findPod(name), this.#namespaces.get(name.namespace)];
    if (pod === undefined || namespace === undefined) return undefined;
    const [agreed, isFinished] = [this.#lastMatched.get(container), !this.#unfinished.has(container.id)];
    if (isFinished && agreed?.pod === pod && agreed.namespace === namespace) return undefined;
    const facts = this.#podFacts(name, pod, namespace);
    if (!isFinished || !isDeepStrictEqual(facts, { pod: container.pod, imageRules: container.imageRules }))
      return facts;
    this.#lastMatched.set(container, { pod, namespace });
    return undefined;
  }

  async #updateOne(container: Container): Promise<void> {
    if (this.#changedFacts(container) === undefined) return;
    await this.#refreshIfFromDisk(this.#pods, container.name);
    await this.#refreshIfFromDisk(this.#namespaces, containerPodName(container).namespace);
    const facts = this.#changedFacts(container);
    if (facts === undefined) return;
    this.#unfinished.add(container.id);
    await this.#options.endpoints.relabel(container.id, facts);
    this.#unfinished.delete(container.id);
  }

  /** Fetches an object that is known only from the copy on disk, so that an outdated one cannot revert a pod's labels. */
  async #refreshIfFromDisk<T extends object>(collection: Collection<T>, key: string): Promise<void> {
    const known = collection.get(key);
    if (known === undefined || this.#received.has(known)) return;
    await collection.fetch(key);
    this.#received.add(collection.get(key) ?? known);
  }

  #mistakesOf(pod: Pod): readonly string[] {
    const [known, presets] = [this.#mistakes.get(pod), this.#options.presets.current];
    if (known !== undefined && known.presets === presets) return known.lines;
    const lines = rulesOfPod(pod, presets).mistakes.map((error) => describeError(error));
    this.#mistakes.set(pod, { presets, lines });
    return lines;
  }

  /** Returns the mistakes of a running pod, and posts them as Events. */
  #warnAbout(wanted: PodName): string[] {
    const { view } = this.#options;
    const pod = this.#findPod(wanted);
    if (pod === undefined) return [];
    const object = { apiVersion: 'v1', kind: 'Pod', ...wanted, uid: pod.uid };
    const mistakes = [...this.#mistakesOf(pod)];
    const idle = describeIdleLabels(pod);
    if (this.#options.ignoresRules === true)
      mistakes.push(
        ...Object.keys(pod.annotations).map((key) => `annotation ${key} has no effect: policy-labels is off`),
      );
    for (const message of mistakes) view.event(object, 'InvalidAnnotation', message);
    for (const message of idle) view.event(object, 'IgnoredLabel', message);
    return [...mistakes, ...idle].map((message) => `pod ${podKey(wanted)}: ${message}`);
  }
}

function podsById(containers: Container[]): Map<string, Container> {
  return new Map(
    containers.filter(({ pod }) => pod !== undefined).map((container) => [container.id, container]),
  );
}

/** Returns the UID by which kubelet knows a pod. */
function podUid(pod: Pod): string {
  return pod.staticUid ?? pod.uid;
}

/**
 * Returns NAMESPACE/NAME, which is also the name of the pod's container. No other container has a slash in its name.
 */
function podKey({ namespace, name }: PodName): string {
  return `${namespace}/${name}`;
}

function containerPodName(container: Container): PodName {
  const [namespace = '', name = ''] = container.name.split('/');
  return { namespace, name, uid: container.pod?.uid ?? '' };
}

/** Derives the labels of a pod's identity. Returns them by key, without the prefix `k8s:`. */
export function labelsOfPod(pod: Pod, namespaceName: string, namespace: Namespace): Record<string, string> {
  const { serviceAccount, workload } = pod;
  return {
    ...Object.fromEntries([
      ...Object.entries(pod.labels).filter(([key]) => !isDerivedPodKey(key)),
      ...Object.entries(namespace.labels).map(([key, value]) => [NAMESPACE_LABEL_PREFIX + key, value]),
      // as in Kubernetes, the first port with a name counts
      ...pod.ports
        .toReversed()
        .map(({ protocol, name, number }) => [namedPortKey(protocol, name), `${number}`]),
    ]),
    [POD_NAMESPACE_KEY]: namespaceName,
    ...(serviceAccount !== '' && { [SERVICE_ACCOUNT_KEY]: serviceAccount }),
    ...(workload && { [WORKLOAD_KEY]: asValue(workload.name), [WORKLOAD_KIND_KEY]: workload.kind }),
  };
}

/** Shortens a name to a value that selectors can have. */
function asValue(name: string): string {
  return name.slice(0, MAX_VALUE).replace(/[^a-z\d]+$/i, '');
}

// The rules in the annotations `weir.ingress` and `weir.egress`. They only restrict: a pod's author must not allow what
// policy denies.

export interface AnnotatedRules {
  /** The pod's ingress and egress lists. One with a mistake allows nothing but kubelet's probes. */
  rules: PolicyTexts;
  mistakes: UserError[];
}

export function rulesOfPod({ annotations }: Pod, presets: Presets | undefined): AnnotatedRules {
  const rules: PolicyTexts = {};
  const mistakes = Object.keys(annotations)
    .filter((key) => !isPolicyKey(key))
    .map(unsupported);
  for (const direction of DIRECTIONS) {
    const text = annotations[POLICY_KEYS[direction]];
    if (text === undefined) continue;
    rules[direction] = withProbes(direction, text);
    try {
      // check the original text first, so that an error names the position as the author sees it
      for (const each of [text, withProbes(direction, text)])
        checkRestriction(direction, each, 'annotation', presets);
    } catch (error) {
      if (!(error instanceof UserError)) throw error;
      mistakes.push(error);
      rules[direction] = withProbes(direction, 'none');
    }
  }
  return { rules, mistakes };
}

/** Returns a warning for each weir label of a pod. Such labels configure containers, but have no effect on pods. */
export function describeIdleLabels({ labels }: Pod): string[] {
  return CONTAINER_LABELS.filter(({ key }) => Object.hasOwn(labels, key)).map(
    ({ key }) =>
      `label ${key} has no effect on a pod${isPolicyKey(key) ? ': write it as an annotation' : ''}`,
  );
}

/** Adds the entry `host` to the text of `weir.ingress`, because kubelet's probes come from the host. */
function withProbes(direction: Direction, text: string): string {
  if (direction === 'egress') return text;
  return text.trim() === 'none' ? 'host' : `${text.trimEnd()}\nhost`;
}

function unsupported(key: string): UserError {
  const hint =
    key === 'weir.secrets'
      ? "remove it: weir's secrets are not bound to namespaces, so pods get none"
      : 'remove it: pods can have only weir.ingress and weir.egress';
  return new UserError('POLICY_LABEL_INVALID', `annotation ${key} is not supported`, { hint });
}
