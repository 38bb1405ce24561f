/**
 * Finds all connections that remote sessions on this host need: their own, and those of the tunnels, relays and containers
 * that carry them. Where a carrier has several connections, all count.
 */
import { openTrackedConnections } from '../firewall/connections.ts';
import { Netlink } from '../netlink/netlink.ts';
import { type Holder, listHolders } from './socket-owners.ts';
import { datagramSockets, establishedSockets } from './socket-table.ts';
import {
  acceptanceTest,
  connectionsToSsh,
  isToItself,
  SSH_SERVERS,
  type SshConnection,
  toConnection,
} from './ssh-connections.ts';

const UDP = 17;
const IPSEC = { protocols: [50, 51], port: 4500 };
/** IPIP, 6in4 and GRE. */
const TUNNEL_PROTOCOLS = [4, 41, 47];
const KERNEL_TUNNELS = /^(wireguard|vxlan|geneve|ipip|sit|ip6tnl|(ip6)?gre(tap)?|ovpn.*)$/;
const CONTAINER_DEVICES = /^(docker|br-[\da-f]{12}$|weir|podman|cni|nerdctl)/;

type Tracked = ReturnType<typeof openTrackedConnections>[number];

/** Throws KernelError. */
export function sessionConnections(): SshConnection[] {
  const netlink = Netlink.open();
  try {
    return new Carriers(netlink).all().filter((connection) => !isToItself(connection));
  } finally {
    netlink.close();
  }
}

/** Serves one search. */
class Carriers {
  readonly #netlink: Netlink;
  readonly #holders = listHolders();
  readonly #datagrams = datagramSockets();
  readonly #searched = new Set<string>();
  #tracked: Tracked[] | undefined;

  constructor(netlink: Netlink) {
    this.#netlink = netlink;
  }

  all(): SshConnection[] {
    // mosh, Tailscale SSH and their like have the terminal of a session, and no connection to an SSH server
    const others = this.#holders.filter(
      ({ name, hasTerminal }) => hasTerminal && !SSH_SERVERS.includes(name),
    );
    const found = [...connectionsToSsh(), ...others.flatMap((holder) => this.#ofProcess(holder))];
    if (found.length > 0) found.push(...this.#ofIpsec());
    for (const connection of found) found.push(...this.#carrying(connection));
    return found;
  }

  #carrying(connection: SshConnection): SshConnection[] {
    const { client, clientPort, port } = connection;
    if (isToItself(connection)) {
      const [peer] = establishedSockets((local) => local === clientPort).filter(
        ({ remote }) => remote.port === port,
      );
      const relays = this.#holders.filter(({ sockets }) => peer !== undefined && sockets.has(peer.inode));
      return relays.flatMap((holder) => this.#ofProcess(holder));
    }
    return this.#once(client, () => {
      const { name = '', kind = '' } = this.#netlink.link(this.#netlink.routeTo(client)?.ifindex ?? 1) ?? {};
      if (CONTAINER_DEVICES.test(name)) return this.#ofContainer(client);
      if (KERNEL_TUNNELS.test(kind)) return this.#once(name, () => this.#ofKernelTunnel(name));
      return this.#holders
        .filter(({ devices }) => devices.includes(name))
        .flatMap((holder) => this.#ofProcess(holder));
    });
  }

  #once(key: string, search: () => SshConnection[]): SshConnection[] {
    if (this.#searched.has(key)) return [];
    this.#searched.add(key);
    return search();
  }

  #ofProcess({ pid, name, sockets }: Holder): SshConnection[] {
    if (sockets.size === 0) return [];
    return this.#once(`process ${pid}`, () => {
      const isAccepted = acceptanceTest();
      const streams = establishedSockets((_, inode) => sockets.has(inode))
        .map(toConnection)
        .map((each) => ({
          ...each,
          ...(!isAccepted(each.port) && { isOutgoing: true as const }),
          carrier: name,
        }));
      return [
        ...streams,
        ...this.#ofHost(
          name,
          this.#datagramPorts((inode) => sockets.has(inode)),
        ),
      ];
    });
  }

  /** The sockets of the kernel belong to no process. */
  #ofKernelTunnel(device: string): SshConnection[] {
    const ports = this.#datagramPorts((inode) => this.#holders.every(({ sockets }) => !sockets.has(inode)));
    return this.#ofHost(device, ports, TUNNEL_PROTOCOLS);
  }

  /** IPsec needs no device, so it may carry any session if its daemon runs. */
  #ofIpsec(): SshConnection[] {
    const hasDaemon = this.#datagrams.some(({ local }) => local.port === IPSEC.port);
    return hasDaemon ? this.#ofHost('IPsec', [IPSEC.port], IPSEC.protocols) : [];
  }

  /** Returns the connections that netfilter translates for a container, such as those of a VPN server in it. */
  #ofContainer(address: string): SshConnection[] {
    const carrier = `the container ${address}`;
    return this.#connections().flatMap((each) => {
      if (each.newDestination?.address === address) return fromTracked(each, false, carrier);
      return each.source.address === address && each.newSource ? fromTracked(each, true, carrier) : [];
    });
  }

  #datagramPorts(isWanted: (inode: number) => boolean): number[] {
    return this.#datagrams.filter(({ inode }) => isWanted(inode)).map(({ local }) => local.port);
  }

  /** Returns the host's own connections that have one of these UDP ports here, or one of these protocols. */
  #ofHost(carrier: string, ports: readonly number[], protocols: readonly number[] = []): SshConnection[] {
    if (ports.length + protocols.length === 0) return [];
    const own = new Set(this.#netlink.addresses().map(({ address }) => address));
    return this.#connections()
      .filter(({ source, destination }) => own.has(source.address) !== own.has(destination.address))
      .map((each) => fromTracked(each, own.has(each.source.address), carrier))
      .filter(({ protocol, port }) =>
        protocol === UDP ? ports.includes(port) : protocols.includes(protocol),
      );
  }

  #connections(): Tracked[] {
    return (this.#tracked ??= openTrackedConnections());
  }
}

function fromTracked(
  { protocol, source, destination }: Tracked,
  isOutgoing: boolean,
  carrier: string,
): SshConnection {
  const [local, remote] = isOutgoing ? [source, destination] : [destination, source];
  return { ...toConnection({ local, remote }), protocol, carrier, ...(isOutgoing && { isOutgoing }) };
}
