/** Docker runs no DNS server in a container that is only on its default bridge, although it may store servers for it. */
import { networkLabel } from '../../base/identity/index.ts';
import type { Endpoint } from '../../network/datapath/index.ts';
import type { NamesOptions } from './options.ts';

const [ANY_NETWORK, DEFAULT_BRIDGE] = [networkLabel(''), networkLabel('bridge')];

export function isOnlyOnDefaultBridge(
  { isBridged, owner, addresses: [address = ''] }: Endpoint,
  endpoints: NamesOptions['endpoints'],
): boolean {
  if (!isBridged) return false;
  const networks = owner?.labels.filter((label) => label.startsWith(ANY_NETWORK));
  return networks?.join() === DEFAULT_BRIDGE && !endpoints.isMixed(address);
}
