/** Finds the IPv6 prefixes of this host's site, which the entity `internet` leaves out. */
import type { Route } from '../../../base/kernel/index.ts';
import { type Site, siteOf } from '../../../policy/index.ts';

/** `prefixes` are the host's addresses and the subnets of its networks. A route counts unless it leads to a router. */
export function hostSite(
  prefixes: readonly string[],
  routes: readonly Pick<Route, 'family' | 'type' | 'destination' | 'gateway'>[],
): Site {
  const onLink = routes.filter(
    ({ family, type, gateway }) => family === 6 && type === 'unicast' && gateway === undefined,
  );
  return siteOf([...prefixes, ...onLink.map(({ destination }) => destination)]);
}
