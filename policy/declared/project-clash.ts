/**
 * Warns if a connected cluster has the same name as a Compose project. In the labels `weir.ingress` and `weir.egress`,
 * `web@shop` means the service `web` of the project `shop`, and also `web` in the cluster `shop`. If both exist, the
 * rule allows the containers of both, which may be more than its author intended.
 */
import { CLUSTER_LABEL, labelledCluster } from '../../base/identity/index.ts';
import { LabelIndex } from '../resolve/label-index.ts';
import type { Rule } from '../rule.ts';
import { PROJECT_LABEL } from './peer-text.ts';

export interface ProjectClash {
  /** Whether containers belong to a project with this name. If not, the rules may be meant for the cluster. */
  hasContainers: boolean;
  /** Whether rules contain `NAME@WORD`. If both fields are true, connecting the cluster allows more than before. */
  hasRules: boolean;
  message: string;
  hint: string;
}

export interface ProjectUsers {
  /** The labels of the identities on all hosts. */
  identities: readonly (readonly string[])[];
  /** Returns the rules that labels declare. */
  rulesOf: (labels: readonly string[]) => readonly Rule[];
}

/** Returns undefined if neither a container nor a rule in a label uses the name of a cluster as a project. */
export function projectClash(
  cluster: string,
  { identities, rulesOf }: ProjectUsers,
): ProjectClash | undefined {
  const localIdentities = identities.filter((labels) => labelledCluster(labels) === undefined);
  const isCluster = (word: string): boolean => word.toLowerCase() === cluster;
  const projects = new Set(
    localIdentities
      .flatMap((labels) => [...(LabelIndex.of(labels).values(PROJECT_LABEL) ?? [])])
      .filter(isCluster),
  );
  const hasContainers = projects.size > 0;
  const isBoth = (word: string): boolean => (hasContainers ? projects.has(word) : isCluster(word));
  const hasRules = localIdentities.some((labels) => rulesOf(labels).flatMap(ambiguousWords).some(isBoth));
  if (!hasContainers && !hasRules) return undefined;
  const uses = hasRules ? 'rules with' : 'a rule with';
  return {
    hasContainers,
    hasRules,
    message: `${uses} NAME@${cluster} ${hasRules ? 'allow' : 'would allow'} both the Compose project ${cluster} and the cluster ${cluster}`,
    hint: `rename one of them, or write ${CLUSTER_LABEL}=${cluster}+NAME for the cluster and ${CLUSTER_LABEL}=OWN+NAME@${cluster} for the project`,
  };
}

/** Returns each WORD of `NAME@WORD`, as it was typed. */
function ambiguousWords({ ingress = [], egress = [] }: Rule): string[] {
  const lists = [...ingress.map((item) => item.fromEndpoints), ...egress.map((item) => item.toEndpoints)];
  return lists.flatMap((selectors = []) => {
    const all = selectors.map(({ matchLabels = {} }) => matchLabels);
    const clusters = new Set(all.map((labels) => labels[CLUSTER_LABEL]));
    return all
      .filter((labels) => labels[CLUSTER_LABEL] === undefined)
      .flatMap((labels) => labels[PROJECT_LABEL] ?? [])
      .filter((project) => clusters.has(project));
  });
}
