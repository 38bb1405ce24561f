/** Sets up a network namespace of a proxy: every address is local there, and everything leaves by one veth pair. */
import type { Family } from '../../base/index.ts';
import { hasIpv6, Netlink } from '../../kernel/index.ts';

const LOOPBACK = 1;
const TABLE = 100;
/** Next hops to containers. No device has these addresses. */
const FAMILIES = {
  4: { all: '0.0.0.0/0', gateway: '169.254.1.1' },
  6: { all: '::/0', gateway: 'fe80::1' },
} as const;

export function families(): Family[] {
  return hasIpv6() ? [4, 6] : [4];
}

/** `device` is the end of the pair in the namespace at `path`, and `gatewayMac` the address of the other end. */
export function setUpInside(path: string, device: string, gatewayMac: string): void {
  const netlink = Netlink.openIn(path);
  try {
    const ifindex = netlink.link(device)?.index ?? 0;
    for (const index of [LOOPBACK, ifindex]) netlink.setLinkUp(index);
    for (const family of families()) {
      const { all, gateway } = FAMILIES[family];
      netlink.addRoute({ destination: all, type: 'local', ifindex: LOOPBACK, table: TABLE });
      netlink.addRule({ family, priority: TABLE, table: TABLE, input: device });
      netlink.addNeighbour({ ifindex, address: gateway, mac: gatewayMac });
      netlink.addRoute({ destination: all, ifindex, gateway, onlink: true });
    }
  } finally {
    netlink.close();
  }
}
