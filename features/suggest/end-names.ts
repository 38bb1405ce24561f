/** Looks up containers and DNS names in the state of this host. */
import type { WithNames } from '../../observe/index.ts';
import { withAllNames } from './all-names.ts';
import type { ConnectionSources } from './ends.ts';
import { findFilters } from './filters.ts';
import type { NameSources } from './sources.ts';

export function endNameSources({ datapath, learnedNames, connections }: NameSources): ConnectionSources {
  return {
    endpoints: () => datapath.endpoints.list(),
    remote: (address) => datapath.overlay.list().get(address),
    nameOf: (address, container) =>
      datapath.enforcement.namesOf(address).find((name) => learnedNames.has({ container, name, address })) ??
      connections.resolved.namesOf(container, address)[0],
    filtersOf: (flow, distance) => findFilters(datapath, flow, distance),
  };
}

export function namesNow({ learnedNames, connections }: Omit<NameSources, 'datapath'>): WithNames {
  return withAllNames([...learnedNames.all(), ...connections.resolved.all()]);
}
