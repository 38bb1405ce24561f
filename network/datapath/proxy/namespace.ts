/**
 * Sets up and checks the network namespace in which a proxy runs. The DNS proxy, the L7 proxies and the connector for
 * an upstream proxy each have one. A proxy gets connections that containers have addressed to other servers, so every
 * address is local in its namespace. All its packets leave through one veth pair, which leads to the host. "Inside" is
 * the end of that pair in the namespace, and "outside" the end on the host.
 */
import type { Family } from '../../../base/core/index.ts';
import { hasClsact, hasIpv6, inNetworkNamespace, Netlink } from '../../../base/kernel/index.ts';
import type { Link } from '../../../base/kernel/index.ts';

const LOOPBACK = 1;
/** The routing table, and the priority of its rule, that makes every destination local for packets from the host. */
const TABLE = 100;
/** Next hops to containers. No device has these addresses. */
const FAMILIES = {
  4: { all: '0.0.0.0/0', gateway: '169.254.1.1' },
  6: { all: '::/0', gateway: 'fe80::1' },
} as const;

export function families(): Family[] {
  return hasIpv6() ? [4, 6] : [4];
}

/**
 * Sets up the routes inside the namespace at `path`. `device` is its end of the veth pair, and `gatewayMac` the MAC
 * address of the other end.
 */
export function setUpInside(path: string, device: string, gatewayMac: string): void {
  withNetlink(path, (netlink) => {
    const ifindex = netlink.link(device)?.index ?? 0;
    for (const index of [LOOPBACK, ifindex]) netlink.setLinkUp(index);
    for (const family of families()) {
      const { all, gateway } = FAMILIES[family];
      netlink.addRoute({ destination: all, type: 'local', ifindex: LOOPBACK, table: TABLE });
      netlink.addRule({ family, priority: TABLE, table: TABLE, input: device });
      netlink.addNeighbour({ ifindex, address: gateway, mac: gatewayMac });
      netlink.addRoute({ destination: all, ifindex, gateway, onlink: true });
    }
  });
}

/** A veth pair into the namespace at `path`. */
export interface Pair {
  path: string;
  /** Names of the ends. */
  outside: string;
  inside: string;
}

/** Returns whether the other end of a link of the host is the pair's end in the namespace. */
export function leadsInside(link: Link, { path, inside }: Pair): boolean {
  const peer = withNetlink(path, (netlink) => netlink.link(inside));
  return peer?.index === link.peerIndex && peer?.peerIndex === link.index;
}

/**
 * Returns why packets do not get from the host to the sockets in the namespace and back; undefined if they do.
 * `hasProgram` says whether the host's end must have a BPF program.
 */
export function findLinkFault(link: Link | undefined, pair: Pair, hasProgram = true): string | undefined {
  const device = `device ${pair.outside}`;
  if (link === undefined) return `${device} is missing`;
  if (!leadsInside(link, pair)) return `${device} leads to another network namespace`;
  if (!link.up) return `${device} is down`;
  if (hasProgram && !hasClsact(link.index, 'ingress')) return `${device}: the programs are not attached`;
  return isSetUpInside(pair) ? undefined : `the network namespace behind ${device} has lost its routes`;
}

/** Returns whether the end in the namespace has a program for the packets that arrive there. */
export function hasProgramInside({ path }: Pair, { peerIndex = 0 }: Link): boolean {
  return inNetworkNamespace(path, () => hasClsact(peerIndex, 'ingress'));
}

/**
 * Whether the namespace still has the devices, routes and rule of `setUpInside`. Checks only IPv4, which every host
 * has.
 */
export function isSetUpInside({ path, inside }: Pair): boolean {
  const { all, gateway } = FAMILIES[4];
  return withNetlink(path, (netlink) => {
    const routes = netlink.routes().filter(({ destination }) => destination === all);
    return (
      [LOOPBACK, inside].every((device) => netlink.link(device)?.up) &&
      routes.some(({ table }) => table === TABLE) &&
      routes.some((route) => route.gateway === gateway) &&
      netlink.rules(4).some(({ table }) => table === TABLE) &&
      netlink.neighbours().some(({ address, permanent }) => address === gateway && permanent)
    );
  });
}

export function withNetlink<T>(path: string, use: (netlink: Netlink) => T): T {
  const netlink = Netlink.openIn(path);
  try {
    return use(netlink);
  } finally {
    netlink.close();
  }
}
