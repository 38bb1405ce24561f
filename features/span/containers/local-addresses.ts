/** Finds addresses of other hosts' containers that this host uses otherwise, so that it could not create their network. */
import { cidrContains, parseCidr, tryAddress } from '../../../base/core/index.ts';
import type { Cidr } from '../../../base/core/index.ts';
import type { SpanOptions } from '../options.ts';

/** Returns a function that checks whether an address belongs to a route of this host, or to another network. */
export function localAddresses({
  networks,
  ipam,
}: Pick<SpanOptions, 'networks' | 'ipam'>): (address: string, network: string) => boolean {
  let routes: Cidr[] | undefined;
  // read once for all containers of an update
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
    // Docker reports the name of a new network later
    if (found !== undefined) return found.isSpanned !== true || (found.name ?? network) !== network;
    return hostRoutes().some((route) => cidrContains(route, host));
  };
}
