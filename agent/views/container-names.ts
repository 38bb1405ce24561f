import type { Datapath } from '../../network/datapath/index.ts';
import { clusterOf } from '../../base/identity/index.ts';
import { inCluster } from '../../observe/index.ts';

interface Sources {
  datapath: Datapath;
}

/** Returns the names of the containers on all hosts, and those of other clusters as NAME@CLUSTER. */
export function containerNames({ datapath }: Sources): Set<string> {
  return new Set([
    ...datapath.endpoints.list().flatMap(({ owner }) => owner?.containerName ?? []),
    ...Array.from(datapath.overlay.list().values(), ({ name, labels }) => inCluster(name, clusterOf(labels))),
  ]);
}
