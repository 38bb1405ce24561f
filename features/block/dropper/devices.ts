/** Chooses the devices through which packets from outside arrive. */
import { type HostView, chooseUplinks } from '../../../network/datapath/index.ts';
import type { Link } from '../../../base/kernel/index.ts';

/** These devices receive the packets of their ports again, as far as they are for the host. */
const AGGREGATES = new Set(['bridge', 'bond', 'team', 'openvswitch']);
/** Docker creates such devices for containers, so they lead outside only if they are uplinks. */
const OFTEN_INSIDE = new Set(['veth', 'macvlan', 'macvtap', 'ipvlan', 'netkit', 'bridge']);

/**
 * Returns the uplinks, whether they are in `named` or could be detected. Cards, VLANs and tunnels count before they are up
 * and have an address, which may happen while no agent runs.
 */
export function outsideDevices(host: HostView, named: readonly number[]): Link[] {
  const uplinks = new Set([...named, ...chooseUplinks(host, []).map(({ ifindex }) => ifindex)]);
  const aggregates = new Set(
    host.links.filter(({ kind = '' }) => AGGREGATES.has(kind)).map(({ index }) => index),
  );
  const isOutside = ({ index, kind = '', master = 0 }: Link): boolean =>
    uplinks.has(index) || (!OFTEN_INSIDE.has(kind) && !aggregates.has(master));
  return host.links.filter((link) => !link.loopback && !link.name.startsWith('weir') && isOutside(link));
}
