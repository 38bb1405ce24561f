/**
 * Detects containers of other hosts whose address this host already uses for something else. For example, a
 * cluster-wide network has the subnet 10.77.0.0/16, which is also the LAN or a Docker bridge here, so this host could
 * not create that network. remote-containers.ts skips such containers, so that they do not take over the traffic to
 * that LAN or bridge.
 */
import { cidrContains, parseCidr, tryAddress } from '../../../base/core/index.ts';
import type { Cidr } from '../../../base/core/index.ts';
import type { MultiHostOptions } from '../options.ts';

/**
 * Returns a function that checks whether an address belongs to a route of this host, or to a weir network other than the
 * cluster-wide one named `network`.
 */
export function localAddresses({
  networks,
  ipam,
}: Pick<MultiHostOptions, 'networks' | 'ipam'>): (address: string, network: string) => boolean {
  let routes: Cidr[] | undefined;
  // The routes are read only once for all containers of an update.
  const hostRoutes = (): Cidr[] => {
    if (routes === undefined) queueMicrotask(() => (routes = undefined));
    return (routes ??= ipam.hostRoutes());
  };
  return (address, network) => {
    if (tryAddress(address) === undefined) return false;
    const host = parseCidr(address);
    const found = networks
      .list()
      .find(({ pools }) => pools.some((pool) => cidrContains(parseCidr(pool), host)));
    // A network without a name counts as a match, because Docker reports the name of a new network later.
    if (found !== undefined) return found.isSpanned !== true || (found.name ?? network) !== network;
    return hostRoutes().some((route) => cidrContains(route, host));
  };
}
