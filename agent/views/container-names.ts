import type { Datapath } from '../../datapath/index.ts';

interface Sources {
  datapath: Datapath;
}

/** Returns the names of the containers on all hosts. */
export function containerNames({ datapath }: Sources): Set<string> {
  return new Set([
    ...datapath.endpoints.list().flatMap(({ owner }) => owner?.containerName ?? []),
    ...Array.from(datapath.overlay.list().values(), ({ name }) => name),
  ]);
}
