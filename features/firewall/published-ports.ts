/** Collects the ports that weir and Docker publish on this host. */
import { describeError } from '../../base/core/index.ts';
import { hasIpv6 } from '../../base/kernel/index.ts';
import type { DockerClient } from '../../driver/index.ts';
import type { Datapath } from '../../network/datapath/index.ts';
import type { Endpoints } from '../../network/endpoint/index.ts';
import type { Extensions } from '../../network/index.ts';
import type { ServiceRegistry } from '../../network/service/index.ts';
import type { PortSources, UsedPort } from './ports.ts';

export interface PublishedSources {
  datapath: Datapath;
  endpoints: Endpoints;
  services: ServiceRegistry;
  extensions: Extensions;
  docker: DockerClient;
  hasDocker: () => boolean;
}

/** `notes` says so if Docker does not answer. */
export async function publishedOn(parts: PublishedSources): Promise<PortSources & { notes: string[] }> {
  const notes = onOwnAddresses(parts);
  const running = await parts.docker.runningContainers().catch((error: unknown) => {
    if (parts.hasDocker()) notes.push(`ports of Docker's bridges may be missing: ${describeError(error)}`);
    return [];
  });
  const ofDocker = running.flatMap(({ name, ports }) =>
    ports.map(({ address, port, protocol }) =>
      usedPort('docker', name, { addresses: [address], port, protocol }),
    ),
  );
  return {
    published: [...ofContainers(parts), ...ofServices(parts), ...ofDocker],
    containers: new Map(running.map(({ id, name }) => [id, name])),
    notes,
  };
}

/** Returns a note about containers whose gateway mode opens a port on their own address. */
function onOwnAddresses({ datapath, endpoints }: PublishedSources): string[] {
  const open = datapath.services.list().filter(({ address, hostAddress }) => address === hostAddress);
  const names = endpoints
    .list()
    .filter(({ key }) => open.some((each) => each.key === key))
    .map(({ containerName }) => containerName);
  if (names.length === 0) return [];
  return [
    `ports on the own addresses of ${[...new Set(names)].join(', ')} are no ports of the host: restrict them with weir.ingress`,
  ];
}

/** A port that is opened on the container's own address is no port of the host. */
function ofContainers({ datapath, endpoints }: PublishedSources): UsedPort[] {
  const names = new Map(endpoints.list().map(({ key, containerName }) => [key, containerName]));
  return datapath.services
    .list()
    .filter(({ address, hostAddress }) => address !== hostAddress)
    .map(({ key, hostAddress, hostPort: port, protocol }) =>
      usedPort('published', names.get(key) ?? '', { addresses: [hostAddress], port, protocol }),
    );
}

function ofServices({ services, extensions }: PublishedSources): UsedPort[] {
  const everywhere = hasIpv6() ? ['0.0.0.0', '::'] : ['0.0.0.0'];
  const others = extensions.otherServices.flatMap(({ list, isOfOtherHosts }) =>
    isOfOtherHosts === true ? [] : list(),
  );
  return [...services.list(), ...others].flatMap(({ name, protocol, hostPorts, floating = [] }) => [
    ...hostPorts.map((port) => usedPort('service', name, { addresses: everywhere, port, protocol })),
    ...floating.map(({ address, port }) => usedPort('service', name, { addresses: [address], port, protocol })),
  ]);
}

function usedPort(
  kind: UsedPort['kind'],
  owner: string,
  at: { addresses: string[]; port: number; protocol: string },
): UsedPort {
  const protocol = (['UDP', 'SCTP'] as const).find((each) => each === at.protocol.toUpperCase()) ?? 'TCP';
  return { port: at.port, protocol, addresses: at.addresses, kind, owner };
}
