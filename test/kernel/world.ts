/** A machine outside, behind the uplink, without routes to containers. */
import { writeSysctl } from '../../base/kernel/index.ts';
import type { Netlink } from '../../base/kernel/index.ts';
import { Sandbox } from './sandbox.ts';

export const WORLD = '192.0.2.1';
export const WORLD6 = '2001:db8::1';
export const UPLINK = '192.0.2.7';
const UPLINK6 = '2001:db8::7';

/** Creates the uplink `nic0` with the default routes, and enables forwarding as dockerd does. */
export async function openWorld(netlink: Netlink): Promise<Sandbox> {
  const world = await Sandbox.open();
  const macs = { mac: '02:77:00:00:00:01', peerMac: '02:77:00:00:00:02' };
  const { index } = netlink.createVeth({ name: 'nic0', peer: 'nic0-far', mtu: 1500, ...macs });
  world.take('nic0-far');
  world.ip('address', 'add', `${WORLD}/24`, 'dev', 'eth0');
  world.ip('address', 'add', `${WORLD6}/64`, 'dev', 'eth0', 'nodad');
  writeSysctl('net.ipv6.conf.nic0.accept_dad', '0');
  for (const name of ['net.ipv4.conf.nic0.forwarding', 'net.ipv6.conf.all.forwarding'])
    writeSysctl(name, '1');
  netlink.setLinkUp(index);
  netlink.addAddress(index, `${UPLINK}/24`);
  netlink.addAddress(index, `${UPLINK6}/64`);
  netlink.addRoute({ destination: '0.0.0.0/0', ifindex: index, gateway: WORLD });
  netlink.addRoute({ destination: '::/0', ifindex: index, gateway: WORLD6 });
  return world;
}
