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

/** A running container with everything that connects it to the outside, for `weir ps`. */
export interface ConnectedContainer {
  id: string;
  name: string;
  labels: Record<string, string>;
  /** The value of `--network`, such as "host" or "container:ID". */
  networkMode: string;
  networks: { id: string; name: string; isBridge?: true }[];
  /** The paths of the host that it mounts. */
  mounts: string[];
  ports: { address: string; hostPort: number; port: number; protocol: string }[];
}

/** An item of Docker's GET /containers/json. */
export interface ContainerSummary {
  Id: string;
  Created: number;
  State: string;
  Names?: string[] | null;
  Labels?: Record<string, string> | null;
  HostConfig?: { NetworkMode?: string };
  Mounts?: { Source?: string }[] | null;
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
  return (containers as ContainerSummary[]).map(({ Id, Names, Ports, NetworkSettings }) => {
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

/**
 * Returns each container with its networks, mounts and ports. A port on the container's own address is left out if it is
 * published on all addresses of the host anyway.
 */
export function toConnectedContainers(listed: Listed): ConnectedContainer[] {
  const running = toRunningContainers(listed);
  const drivers = new Map((listed.networks as ListedNetwork[]).map(({ Id, Driver }) => [Id, Driver]));
  return (listed.containers as ContainerSummary[]).map((container, at) => {
    const { id, name, ports } = running[at]!;
    const onHost = (container.Ports ?? []).flatMap(({ IP = '0.0.0.0', PrivatePort, PublicPort, Type }) =>
      PublicPort === undefined
        ? []
        : { address: IP, hostPort: PublicPort, port: PrivatePort, protocol: Type },
    );
    const everywhere = onHost.filter(({ address }) => address === '0.0.0.0' || address === '::');
    const routed = ports
      .filter(({ address }) => !onHost.some((each) => each.address === address))
      .filter(
        ({ port, protocol }) => !everywhere.some((each) => each.port === port && each.protocol === protocol),
      );
    const networks = Object.entries(container.NetworkSettings?.Networks ?? {});
    return {
      id,
      name,
      labels: container.Labels ?? {},
      networkMode: container.HostConfig?.NetworkMode ?? '',
      networks: networks.map(([network, { NetworkID = '' }]) => ({
        id: NetworkID,
        name: network,
        ...(drivers.get(NetworkID) === 'bridge' && { isBridge: true as const }),
      })),
      mounts: (container.Mounts ?? []).flatMap(({ Source }) => Source || []),
      ports: [...onHost, ...routed.map((each) => ({ ...each, hostPort: each.port }))],
    };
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
