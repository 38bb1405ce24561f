/**
 * Reads the ports that Docker itself publishes, from its list of containers, so that `weir firewall` can show them
 * among the ports of the host. The host's listening sockets are not enough: if dockerd runs without its userland proxy
 * (docker-proxy), a published port has no socket.
 */

/** Timeout for the list. */
export const LIST_MS = 5_000;

export interface RunningContainer {
  id: string;
  name: string;
  /**
   * The published ports: on addresses of the host, and on the container's addresses if other machines can reach these
   * directly.
   */
  ports: { address: string; port: number; protocol: string }[];
}

interface ListedContainer {
  Id: string;
  Names?: string[] | null;
  Ports?: { IP?: string; PrivatePort: number; PublicPort?: number; Type: string }[] | null;
  NetworkSettings?: {
    Networks?: Record<string, { NetworkID?: string; IPAddress?: string; GlobalIPv6Address?: string }> | null;
  } | null;
}

interface ListedNetwork {
  Id: string;
  Driver: string;
  Options?: Record<string, string> | null;
}

/** The responses to GET /containers/json and /networks, and the major version of dockerd. */
export interface Listed {
  containers: unknown;
  networks: unknown;
  version: number;
}

const BRIDGE = 'com.docker.network.bridge';
/** From this version on, Docker drops packets to a container's own address unless an option of its network allows them. */
const PROTECTS_ADDRESSES_SINCE = 28;

/** Returns the name of a container. Its further names are those of links, such as "/web/db". */
export function nameAmong(names: readonly string[] | null | undefined): string {
  return names?.find((each) => each.lastIndexOf('/') === 0)?.slice(1) ?? '';
}

/** Returns each container with the addresses and ports at which other machines can reach its published ports. */
export function toRunningContainers({ containers, networks, version }: Listed): RunningContainer[] {
  const bridges = (networks as ListedNetwork[]).filter(({ Driver }) => Driver === 'bridge');
  const isRouted = (id: string | undefined, family: 4 | 6): boolean =>
    bridges.some(
      (bridge) => bridge.Id === id && (version < PROTECTS_ADDRESSES_SINCE || opensAddresses(bridge, family)),
    );
  return (containers as ListedContainer[]).map(({ Id, Names, Ports, NetworkSettings }) => {
    const routedAddresses = Object.values(NetworkSettings?.Networks ?? {}).flatMap((on) => [
      ...(on.IPAddress && isRouted(on.NetworkID, 4) ? [on.IPAddress] : []),
      ...(on.GlobalIPv6Address && isRouted(on.NetworkID, 6) ? [on.GlobalIPv6Address] : []),
    ]);
    const published = (Ports ?? []).filter(({ IP, PublicPort }) => (IP ?? PublicPort) !== undefined);
    const ports = published.flatMap(({ IP = '0.0.0.0', PrivatePort, PublicPort, Type: protocol }) => [
      ...(PublicPort === undefined ? [] : [{ address: IP, port: PublicPort, protocol }]),
      ...routedAddresses.map((address) => ({ address, port: PrivatePort, protocol })),
    ]);
    return { id: Id, name: nameAmong(Names), ports };
  });
}

/** Returns whether a bridge's options let other machines reach its containers' addresses directly. */
function opensAddresses({ Options }: ListedNetwork, family: 4 | 6): boolean {
  const mode = Options?.[`${BRIDGE}.gateway_mode_ipv${family}`] ?? '';
  return (
    ['routed', 'nat-unprotected'].includes(mode) ||
    Options?.[`${BRIDGE}.trusted_host_interfaces`] !== undefined
  );
}
