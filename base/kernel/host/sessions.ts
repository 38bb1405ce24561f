/**
 * Finds all connections that remote sessions on this host depend on, so that a change of rules does not lock an
 * administrator out. Protecting the SSH connection is not enough: a session may arrive through a VPN, a relay on this
 * host or a container. These are called carriers here.
 *
 * The search starts with the SSH connections, and with those of other processes that have a terminal, such as mosh. For
 * each connection it finds the carrier, from the route to the client or from the process at the other end of a local
 * connection. It adds the carrier's connections, and repeats that for them. Where a carrier has several connections,
 * all count.
 *
 * Example: an SSH client at 10.8.0.2 is routed through the WireGuard device wg0. The result has its TCP connection to
 * port 22, and also the tracked UDP connections on the ports of the kernel's sockets, such as 51820, with `carrier:
 * 'wg0'`.
 */
import { UDP } from '../../core/index.ts';
import { openTrackedConnections } from '../firewall/connections.ts';
import { Netlink } from '../netlink/netlink.ts';
import { type Holder, listHolders } from './socket-owners.ts';
import { datagramSockets, establishedSockets } from './socket-table.ts';
import {
  acceptanceTest,
  beforeTranslation,
  connectionsToSsh,
  isToItself,
  SSH_SERVERS,
  type SshConnection,
  toConnection,
} from './ssh-connections.ts';

const IPSEC = { protocols: [50, 51], port: 4500 };
/** IPIP, 6in4 and GRE. */
const TUNNEL_PROTOCOLS = [4, 41, 47];
const KERNEL_TUNNELS = /^(wireguard|vxlan|geneve|ipip|sit|ip6tnl|(ip6)?gre(tap)?|ovpn.*)$/;
const CONTAINER_DEVICES = /^(docker|br-[\da-f]{12}$|weir|podman|cni|nerdctl)/;

type Tracked = ReturnType<typeof openTrackedConnections>[number];

/**
 * Returns the connections of all remote sessions and their carriers, with the addresses before NAT. Throws KernelError.
 */
export function sessionConnections(): SshConnection[] {
  const netlink = Netlink.open();
  try {
    return new Carriers(netlink)
      .all()
      .filter((connection) => !isToItself(connection))
      .map(beforeTranslation);
  } finally {
    netlink.close();
  }
}

/** The state of one search. It reads processes and sockets once, so do not reuse it. */
class Carriers {
  readonly #netlink: Netlink;
  /** The processes of this network namespace, each with its open sockets, terminal and TUN devices. */
  readonly #processes = listHolders();
  readonly #datagrams = datagramSockets();
  readonly #searched = new Set<string>();
  #tracked: Tracked[] | undefined;

  constructor(netlink: Netlink) {
    this.#netlink = netlink;
  }

  all(): SshConnection[] {
    // mosh, Tailscale SSH and similar servers hold the terminal of a session, but have no connection to an SSH server.
    const terminalServers = this.#processes.filter(
      ({ name, hasTerminal }) => hasTerminal && !SSH_SERVERS.includes(name),
    );
    const found = [...connectionsToSsh(), ...terminalServers.flatMap((holder) => this.#ofProcess(holder))];
    if (found.length > 0) found.push(...this.#ofIpsec());
    // the loop also visits what it appends, and so finds the carriers of carriers
    for (const connection of found) found.push(...this.#carrierConnections(connection));
    return found;
  }

  /** Returns the connections of the carrier through which a connection arrives, if there is one. */
  #carrierConnections(connection: SshConnection): SshConnection[] {
    const { client, clientPort, port } = connection;
    if (isToItself(connection)) {
      const [peer] = establishedSockets((local) => local === clientPort).filter(
        ({ remote }) => remote.port === port,
      );
      const relays = this.#processes.filter(({ sockets }) => peer !== undefined && sockets.has(peer.inode));
      return relays.flatMap((holder) => this.#ofProcess(holder));
    }
    return this.#once(client, () => {
      const { name = '', kind = '' } = this.#netlink.link(this.#netlink.routeTo(client)?.ifindex ?? 1) ?? {};
      if (CONTAINER_DEVICES.test(name)) return this.#ofContainer(client);
      if (KERNEL_TUNNELS.test(kind)) return this.#once(name, () => this.#ofKernelTunnel(name));
      return this.#processes
        .filter(({ devices }) => devices.includes(name))
        .flatMap((holder) => this.#ofProcess(holder));
    });
  }

  /** Runs a search only at the first call with this key, which also ends cycles. */
  #once(key: string, search: () => SshConnection[]): SshConnection[] {
    if (this.#searched.has(key)) return [];
    this.#searched.add(key);
    return search();
  }

  /** Returns the TCP connections and the tracked UDP connections of a process. */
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

  /**
   * Returns the connections of a tunnel device of the kernel. Its UDP sockets are recognized by belonging to no
   * process.
   */
  #ofKernelTunnel(device: string): SshConnection[] {
    const ports = this.#datagramPorts((inode) => this.#processes.every(({ sockets }) => !sockets.has(inode)));
    return this.#ofHost(device, ports, TUNNEL_PROTOCOLS);
  }

  /** Returns the connections of IPsec. It needs no device, so it may carry any session if its daemon runs. */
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
    const hostAddresses = new Set(this.#netlink.addresses().map(({ address }) => address));
    return this.#connections()
      .filter(
        ({ source, destination }) =>
          hostAddresses.has(source.address) !== hostAddresses.has(destination.address),
      )
      .filter(({ protocol, source, destination, newDestination = destination }) => {
        const { port } = hostAddresses.has(source.address) ? source : newDestination;
        return protocol === UDP ? ports.includes(port) : protocols.includes(protocol);
      })
      .map((each) => fromTracked(each, hostAddresses.has(each.source.address), carrier));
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
