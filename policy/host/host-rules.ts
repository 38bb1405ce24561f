/**
 * Finds the policy rules that make up the firewall of one host. All hosts of a cluster have the same list of rules. A
 * rule with a `nodeSelector` protects the ports of the hosts that it selects, by their name or by their setting
 * `node-labels`. The other rules are for containers.
 */
import { NAME_LABEL } from '../../base/identity/index.ts';
import { Selector } from '../resolve/selector.ts';
import type { Rule } from '../rule.ts';
import type { OwnPorts } from './open-ports.ts';

/** A host, as far as its rules depend on it. */
export interface Host {
  name: string;
  /** Rules for this name select the host too, so that a new host name does not open its ports. */
  formerName?: string;
  /** The setting `node-labels`, each as `key=value`. */
  labels: readonly string[];
  /** TCP ports of an etcd that the user runs. The hosts of the cluster can always reach them. */
  storePorts?: readonly number[];
  /** The ports that weir itself needs on this host. They are open without a rule. */
  ownPorts?: OwnPorts;
  /** Whether the host's named list of addresses `set` contains an address. Default: the host has no such lists. */
  inSet?: (set: string, address: string) => boolean;
}

export interface NumberedRule {
  /** 1-based position in the policy. */
  number: number;
  rule: Rule;
}

/** Policies that were written for Kubernetes select single hosts by this label. */
const HOSTNAME_LABEL = 'k8s:kubernetes.io/hostname';

export function isHostRule({ nodeSelector }: Rule): boolean {
  return nodeSelector !== undefined;
}

export function selectsHost({ nodeSelector }: Rule, { name, formerName = name, labels }: Host): boolean {
  if (nodeSelector === undefined) return false;
  const [selector, hostLabels] = [new Selector(nodeSelector), labels.map((label) => `k8s:${label}`)];
  return [name, formerName].some((each) =>
    selector.matchesLabels([`${NAME_LABEL}=${each}`, `${HOSTNAME_LABEL}=${each}`, ...hostLabels]),
  );
}

export function selectHostRules(rules: readonly Rule[], host: Host): NumberedRule[] {
  return rules.flatMap((rule, at) => (selectsHost(rule, host) ? [{ number: at + 1, rule }] : []));
}
