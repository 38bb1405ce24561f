/** Finds the IPv6 prefixes of this host's site, which the entity `internet` leaves out. */
import type { Route } from '../../../base/kernel/index.ts';
import { type Site, siteOf } from '../../../policy/index.ts';

/**
 * @limit policy | IPv6 prefixes of a host's site, which the peer `internet` leaves out | The routes to routers no longer
 * count. If the others are too many as well, `internet` has no IPv6.
 */
const MAX_PREFIXES = 64;

/**
 * `prefixes` are the host's addresses and the subnets of its networks. A route other than the default one usually leads to
 * another part of the site, unless the host has the routes of the whole internet.
 */
export function hostSite(
  prefixes: readonly string[],
  routes: readonly Pick<Route, 'family' | 'type' | 'destination' | 'gateway'>[],
): Site {
  const all = routes.filter(({ family, type }) => family === 6 && type === 'unicast');
  for (const own of [all, all.filter(({ gateway }) => gateway === undefined)]) {
    const site = siteOf([...prefixes, ...own.map(({ destination }) => destination)]);
    if (site.length <= MAX_PREFIXES) return site;
  }
  return [];
}
