/**
 * Finds likely typing mistakes in the selectors of imported rules, for the warnings of `weir policy import`. A selector
 * with a misspelt label, network or cluster is valid, but matches nothing. For example, `app=wbe` gets the warning that
 * no container has this label, with the most similar value in use.
 */
import { CLUSTER_LABEL, NETWORK_LABEL } from '../../base/identity/index.ts';
import { LabelIndex } from '../resolve/label-index.ts';
import { nearestName } from '../nearest-name.ts';
import type { HostState, RuleWarning } from './rule-warning.ts';
import type { LabelSelector } from '../rule.ts';
import { type Requirement, selectorRequirements } from '../resolve/selector.ts';

/**
 * Limits searches for similar names, which compare with every name in use and would take seconds for a large policy.
 */
const MAX_SEARCHES = 100;

/** The labels, networks and clusters that this host knows. `check` compares selectors with them. */
export class KnownLabels {
  readonly #networks: readonly string[];
  readonly #clusters: readonly string[];
  /** Values by `source:key` and `any:key`. */
  readonly #values = new Map<string, Set<string>>();
  #searches = 0;

  constructor({
    identities,
    networks,
    clusters = [],
  }: Pick<HostState, 'identities' | 'networks' | 'clusters'>) {
    this.#clusters = clusters;
    this.#networks = networks;
    for (const { labels } of identities) {
      for (const [name, values] of LabelIndex.of(labels).entries()) {
        const known = this.#values.get(name) ?? new Set();
        this.#values.set(name, known);
        for (const value of values) known.add(value);
      }
    }
  }

  /** Returns a warning for each network, label key and label value that does not exist on this host. */
  check(selectors: readonly LabelSelector[]): RuleWarning[] {
    const found = selectors
      .flatMap(selectorRequirements)
      .flatMap((requirement) => this.#requirementWarnings(requirement));
    return [...new Map(found.map((warning) => [warning.message, warning])).values()];
  }

  #requirementWarnings(requirement: Requirement): RuleWarning[] {
    const { name, values } = requirement;
    if (name === NETWORK_LABEL) {
      const missing = [...values].filter((value) => !this.#networks.includes(value));
      return missing.map((value) => this.#unknownNetwork(value));
    }
    if (name === CLUSTER_LABEL)
      return [...values]
        .filter((value) => !this.#clusters.includes(value))
        .map((value) => this.#unknownCluster(value));
    // Without containers there are no labels to compare with.
    if (name.startsWith('reserved:') || this.#values.size === 0) return [];
    return this.#unknownLabels(requirement);
  }

  #unknownCluster(cluster: string): RuleWarning {
    const near = nearestName(cluster, this.#clusters);
    const message = `cluster ${JSON.stringify(cluster)} is neither this one nor connected`;
    return {
      kind: 'unknown-cluster',
      message: message + didYouMean(near === undefined ? '' : JSON.stringify(near)),
    };
  }

  /** Warns about an unknown network. It also suggests names with a project prefix, which Compose adds to its networks. */
  #unknownNetwork(network: string): RuleWarning {
    const prefixed = this.#networks.filter((name) => name.endsWith(`_${network}`));
    const near = prefixed.length > 0 ? prefixed : [nearestName(network, this.#networks)];
    const names = near.filter((name) => name !== undefined).map((name) => JSON.stringify(name));
    const message = `network ${JSON.stringify(network)} does not exist${didYouMean(names.join(' or '))}`;
    return { kind: 'unknown-network', message };
  }

  /**
   * Warns about unknown labels. For NotIn and DoesNotExist a missing label is normal, so it warns only if a similar one
   * exists.
   */
  #unknownLabels({ name, operator, values }: Requirement): RuleWarning[] {
    const isExpected = operator === 'In' || operator === 'Exists';
    const key = name.replace(/^any:/, '');
    const known = this.#values.get(name);
    const missing =
      known === undefined
        ? [{ label: key, near: this.#nearestKey(name) }]
        : [...values]
            .filter((value) => !known.has(value))
            .map((value) => ({ label: `${key}=${value}`, near: this.#similar(value, known) }));
    return missing
      .filter(({ near }) => isExpected || near !== undefined)
      .map(({ label, near }) => ({
        kind: 'unknown-label',
        message: `no container has label ${label}${didYouMean(near === undefined ? '' : JSON.stringify(near))}`,
      }));
  }

  #nearestKey(name: string): string | undefined {
    const source = name.slice(0, name.indexOf(':') + 1);
    const keys = [...this.#values.keys()].filter((each) => each.startsWith(source));
    return this.#similar(
      name.slice(source.length),
      keys.map((each) => each.slice(source.length)),
    );
  }

  #similar(text: string, names: Iterable<string>): string | undefined {
    return this.#searches++ < MAX_SEARCHES ? nearestName(text, names) : undefined;
  }
}

function didYouMean(names: string): string {
  return names === '' ? '' : `; did you mean ${names}?`;
}
