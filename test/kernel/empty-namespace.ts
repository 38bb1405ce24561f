import { tearDownHost } from '../../network/datapath/index.ts';
import { Netlink } from '../../base/kernel/index.ts';
import { enterOwnNamespace } from '../packets/own-namespace.ts';

/** Like `enterOwnNamespace`. Also removes the devices and weir's rules that earlier files of a shared process have left. */
export async function enterEmptyNamespace(): Promise<void> {
  enterOwnNamespace();
  const netlink = Netlink.open();
  await tearDownHost(netlink);
  await Promise.all(
    netlink.links().flatMap(({ index, kind }) => (kind === 'veth' ? netlink.deleteLink(index) : [])),
  );
  netlink.setLinkDown(netlink.link('lo')!.index);
  netlink.close();
}
