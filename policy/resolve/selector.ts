/**
 * Decides whether a label selector of a rule, such as `matchLabels: {app: web}`, matches the labels of a container.
 * Selectors choose both the subjects of a rule and its peers. They work as in Kubernetes, with special cases for
 * containers of other clusters and for containers whose labels are not known yet.
 */
// past the index: the web page loads this file
import { FIRST_ENDPOINT_IDENTITY, isEndpointIdentity, isMeshIdentity } from '../../base/identity/identity.ts';
import { CLUSTER_LABEL, NETWORK_LABEL, parseLabel } from '../../base/identity/label.ts';
import { RESERVED } from '../../base/identity/reserved.ts';
import type { Peer } from './isolation.ts';
import { LabelIndex } from './label-index.ts';
import type { LabelSelector, Operator, Rule } from '../rule.ts';

/** A condition of a selector. */
export interface Requirement {
  /** `source:key`; the source may be `any`. */
  name: string;
  operator: Operator;
  values: ReadonlySet<string>;
}

export interface SelectorScope {
  /** The name of this cluster in a mesh. */
  cluster?: string | undefined;
  /** The selector is for the subjects of a rule, which are never in another cluster. */
  isOfSubjects?: boolean;
  /** The selector is for denied peers. It matches all clusters, unless it has a condition on them. */
  isOfDenial?: boolean;
}

/**
 * A label selector prepared for matching. It allows containers of other clusters only if it has a condition on
 * `weir:cluster`. Containers of this cluster lack that label, but are matched as if they had it.
 */
export class Selector {
  /** The selector as JSON, for traces. */
  readonly text: string;
  /** The selector has no conditions and matches every endpoint. */
  readonly isEmpty: boolean;
  /** The selector has a condition on `weir:network`, so it is not limited to the networks of the subject. */
  readonly namesNetwork: boolean;
  /** A matching endpoint has at least one label of each list, as "name=value". */
  readonly neededLabels: readonly (readonly string[])[];
  /** The selector can match containers of other clusters. */
  readonly reachesMesh: boolean;
  /** The selector can match containers of this cluster. */
  readonly reachesOwn: boolean;
  readonly #namesInit: boolean;
  readonly #onCluster: Requirement[];
  /** The conditions on all labels other than `weir:cluster`. */
  readonly #requirements: Requirement[];

  constructor(
    selector: LabelSelector,
    { cluster, isOfSubjects = false, isOfDenial = false }: SelectorScope = {},
  ) {
    const all = selectorRequirements(selector);
    this.#onCluster = all.filter(({ name }) => name === CLUSTER_LABEL);
    this.#requirements = all.filter(({ name }) => name !== CLUSTER_LABEL);
    this.reachesMesh = isOfDenial || (this.#onCluster.length > 0 && !isOfSubjects);
    this.reachesOwn = this.#onCluster.every((requirement) => includesOwn(requirement, cluster));
    this.text = JSON.stringify(selector);
    this.isEmpty = all.length === 0;
    this.namesNetwork = this.#requirements.some(({ name }) => name === NETWORK_LABEL);
    this.neededLabels = (this.reachesOwn ? this.#requirements : all)
      .filter(({ operator }) => operator === 'In')
      .map(({ name, values }) => [...values].map((value) => `${name}=${value}`));
    this.#namesInit = this.#requirements.some(({ name }) => name === 'reserved:init');
  }

  /**
   * Whether the labels of an endpoint match. The host and external addresses never match. An endpoint without known
   * labels (`reserved:init`) matches only if the selector names that label; otherwise `{}` and NotIn would match it
   * until its labels are known.
   */
  matches(peer: Peer): boolean {
    if (peer.id === RESERVED.init ? !this.#namesInit : !isEndpointIdentity(peer.id)) return false;
    return (this.reachesMesh || !isMeshIdentity(peer.id)) && this.matchesLabels(peer.labels);
  }

  /** Whether these labels match. Unlike `matches`, it does not check which kind of peer has them. */
  matchesLabels(all: readonly string[]): boolean {
    const labels = LabelIndex.of(all);
    return (
      this.#includes(labels.values(CLUSTER_LABEL)) &&
      this.#requirements.every((requirement) => isMet(requirement, labels.values(requirement.name)))
    );
  }

  #includes(cluster: ReadonlySet<string> | undefined): boolean {
    if (cluster === undefined) return this.reachesOwn;
    return this.reachesMesh && this.#onCluster.every((requirement) => isMet(requirement, cluster));
  }
}

/**
 * Whether a condition on `weir:cluster` includes this cluster. Exists means all clusters, and DoesNotExist means only
 * this one, also before it has a name.
 */
function includesOwn(requirement: Requirement, name: string | undefined): boolean {
  if (requirement.operator === 'Exists' || requirement.operator === 'DoesNotExist') return true;
  return isMet(requirement, name === undefined ? undefined : new Set([name]));
}

const NO_ENDPOINT: LabelSelector = { matchExpressions: [{ key: NETWORK_LABEL, operator: 'In', values: [] }] };

/** Whether a selector has a condition on `weir:cluster`. */
export function namesCluster(selector: LabelSelector): boolean {
  return selectorRequirements(selector).some(({ name }) => name === CLUSTER_LABEL);
}

/** Returns the selector for the endpoints of a rule. For a host rule, it returns a selector that matches nothing. */
export function subjectSelector({ endpointSelector = NO_ENDPOINT }: Rule): LabelSelector {
  return endpointSelector;
}

function isMet({ operator, values }: Requirement, found: ReadonlySet<string> | undefined): boolean {
  switch (operator) {
    case 'Exists':
      return found !== undefined;
    case 'DoesNotExist':
      return found === undefined;
    case 'In':
      return found !== undefined && overlap(found, values);
    case 'NotIn':
      return found === undefined || !overlap(found, values);
    default:
      return operator satisfies never;
  }
}

function overlap(found: ReadonlySet<string>, values: ReadonlySet<string>): boolean {
  for (const value of found) if (values.has(value)) return true;
  return false;
}

export function selectorRequirements({
  matchLabels = {},
  matchExpressions = [],
}: LabelSelector): Requirement[] {
  const equal = Object.entries(matchLabels).map(([key, value]) => toRequirement(key, 'In', [value]));
  const others = matchExpressions.map(({ key, operator, values = [] }) =>
    toRequirement(key, operator, values),
  );
  return [...equal, ...others];
}

/** Builds a requirement. Cluster names are converted to lower case, which is how clusters have them. */
function toRequirement(key: string, operator: Operator, values: readonly string[]): Requirement {
  const name = qualifiedKey(key);
  return {
    name,
    operator,
    values: new Set(name === CLUSTER_LABEL ? values.map((value) => value.toLowerCase()) : values),
  };
}

/** Creates a peer with labels that match the selector, to check rules that select no endpoint yet. */
export function matchingPeer(selector: LabelSelector): Peer {
  const expected = selectorRequirements(selector).filter(
    ({ name, operator }) => name !== CLUSTER_LABEL && (operator === 'In' || operator === 'Exists'),
  );
  const labels = expected.map(
    ({ name, values: [value = ''] }) => `${name.replace(/^any:/, 'container:')}=${value}`,
  );
  return { id: FIRST_ENDPOINT_IDENTITY, labels };
}

function qualifiedKey(text: string): string {
  const { source, key } = parseLabel(text, 'any');
  return `${source}:${key}`;
}
