/** Compares the names of clusters with the Compose projects on all hosts of this one. */
import { clusterNames, type MeshSettings } from '../../cluster/index.ts';
import type { Datapath } from '../datapath/index.ts';
import type { PolicyLabels } from '../endpoint/index.ts';
import { type ProjectClash, projectClash } from '../../policy/index.ts';

interface Sources {
  datapath: Pick<Datapath, 'enforcement'>;
  policyLabels: Pick<PolicyLabels, 'rulesOf'>;
}

export function findProjectClash(
  { datapath, policyLabels }: Sources,
  cluster: string,
): ProjectClash | undefined {
  return projectClash(cluster, {
    identities: Array.from(datapath.enforcement.identities.all, ({ labels }) => labels),
    rulesOf: (labels) => policyLabels.rulesOf(labels),
  });
}

/** Returns a warning for each name in the mesh that makes rules ambiguous. */
export function ambiguousClusters(sources: Sources & { meshSettings: MeshSettings | undefined }): string[] {
  return clusterNames(sources.meshSettings).flatMap((name) => {
    const clash = findProjectClash(sources, name);
    return clash?.hasContainers === true && clash.hasRules ? `${clash.message}: ${clash.hint}` : [];
  });
}
