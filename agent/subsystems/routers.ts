/** Containers that route. */
import type { Log } from '../../base/index.ts';
import { changeEach, Claims } from '../../datapath/index.ts';
import type { ContainerInterfaces } from '../../datapath/index.ts';
import { withSourceLabel } from '../../endpoint/index.ts';
import type { Membership } from '../../endpoint/index.ts';
import type { Parts } from '../parts.ts';

export interface Routers {
  membership: Membership;
  /** Call it when the endpoints are restored, before the datapath's commit. */
  commit(): void;
  /** Call it after the datapath's commit. */
  start(interfaces: ContainerInterfaces): void;
}

export function openRouters(
  { datapath, networks }: Pick<Parts, 'datapath' | 'networks'>,
  next: Membership,
  log: Log,
): Routers {
  const claims = new Claims(datapath.object.maps.claim);
  const ifindexOf = (key: string): number | undefined => datapath.endpoints.get(key)?.ifindex;
  return {
    membership: withSourceLabel({ claims, networks, ifindexOf, log }, next),
    commit: () => claims.commit(),
    start: (interfaces) =>
      datapath.problems.attempt('renew the neighbours of containers', () => {
        const active = datapath.endpoints.list().filter(({ owner }) => owner !== undefined);
        changeEach(active, (endpoint) => interfaces.forgetFormerNeighbours(endpoint));
      }),
  };
}
