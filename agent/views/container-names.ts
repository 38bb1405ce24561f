import type { Parts } from '../parts.ts';

/** Returns the names of the containers on all hosts. */
export function containerNames({ datapath }: Parts): Set<string> {
  return new Set([
    ...datapath.endpoints.list().flatMap(({ owner }) => owner?.containerName ?? []),
    ...Array.from(datapath.overlay.list().values(), ({ name }) => name),
  ]);
}
