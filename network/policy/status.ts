/**
 * Builds the line `policy` of `weir status`, with all warnings about rules.
 *
 * One warning is computed here. In a mesh, a group of connected weir clusters, a rule can name another cluster as well
 * as a Compose project. If a project has the same name as a cluster, such a rule is ambiguous.
 */
import type { api } from '../../base/core/index.ts';
import { clusterNames, type MeshSettings } from '../../cluster/index.ts';
import { type ProjectClash, projectClash } from '../../policy/index.ts';
import type { Datapath } from '../datapath/index.ts';
import type { Endpoints, Networks, PolicyLabels } from '../endpoint/index.ts';
import type { Extensions } from '../extensions.ts';
import type { NetworkConfig } from '../settings.ts';
import { excludedLabels } from './excluded-labels.ts';
import type { PolicyRepository } from './repository.ts';
import type { Rollback } from './rollback.ts';

interface Sources {
  config: NetworkConfig;
  datapath: Datapath;
  policy: PolicyRepository;
  rollback: Rollback;
  networks: Networks;
  policyLabels: PolicyLabels;
  extensions: Extensions;
  endpoints: Endpoints;

  meshSettings: MeshSettings | undefined;
}

/** Returns the line `policy` of `weir status`: the revision, the number of rules, and all warnings about rules. */
export function policyStatus(parts: Sources): api.Component {
  const { policy, config } = parts;
  const { undone } = parts.rollback;
  const origin = undone === undefined ? '' : ` (rollback of revision ${undone})`;
  const message = `revision ${policy.revision}${origin}, ${policy.rules.length} rules, mode ${config.policyMode}`;
  const excluded = excludedLabels(policy.rules, config.labels);
  const warnings = [
    policy.problem,
    unconfirmed(parts),
    parts.policyLabels.problem,
    ...parts.policyLabels.mistakes,
    ...ambiguousClusters(parts),
    excluded,
    ...parts.extensions.policyWarnings.flatMap((list) => list()),
  ].filter((warning) => warning !== undefined);
  return {
    state: warnings.length > 0 ? 'warning' : 'ok',
    message: [message, ...warnings].join('; '),
    details: { revision: policy.revision },
  };
}

function unconfirmed({ rollback: { waiting } }: Sources): string | undefined {
  if (waiting === undefined) return undefined;
  return `pending rollback to the rules of revision ${waiting.previous} in ${waiting.seconds} s: keep the change with \`weir policy confirm\``;
}

// The functions below compare the names of clusters with the Compose projects on all hosts of this cluster.

interface ClashSources {
  datapath: Pick<Datapath, 'enforcement'>;
  policyLabels: Pick<PolicyLabels, 'rulesOf'>;
}

/** Returns how the name of a cluster conflicts with a Compose project of the same name; undefined if it does not. */
export function findProjectClash(
  { datapath, policyLabels }: ClashSources,
  cluster: string,
): ProjectClash | undefined {
  return projectClash(cluster, {
    identities: Array.from(datapath.enforcement.identities.all, ({ labels }) => labels),
    rulesOf: (labels) => policyLabels.rulesOf(labels),
  });
}

/** Returns a warning for each name in the mesh that makes rules ambiguous. */
export function ambiguousClusters(
  sources: ClashSources & { meshSettings: MeshSettings | undefined },
): string[] {
  return clusterNames(sources.meshSettings).flatMap((name) => {
    const clash = findProjectClash(sources, name);
    return clash?.hasContainers === true && clash.hasRules ? `${clash.message}: ${clash.hint}` : [];
  });
}
