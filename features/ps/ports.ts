/** Lists a container's published ports, with the clients that pass both the host's firewall and the container's rules. */
import {
  type api,
  cidrContains,
  Groups,
  ipFamily,
  parseCidr,
  SCTP,
  TCP,
  UDP,
} from '../../base/core/index.ts';
import type { EndpointView } from '../../network/endpoint/index.ts';
import type { ServiceRegistry } from '../../network/service/index.ts';
import type { Openness } from '../../policy/index.ts';
import { isLoopback, type UsedPort } from '../firewall/index.ts';
import type { Verdicts } from './verdicts.ts';
import type { Workload } from './workloads.ts';

export interface PortFacts {
  verdicts: Verdicts;
  isAudited: boolean;
  /** The services that have ports on the host or on floating addresses. */
  services: ReturnType<ServiceRegistry['list']>;
  /** Returns to whom the host's firewall opens a port. */
  firewall: (port: UsedPort) => Openness;
}

type Binding = Workload['ports'][number] & {
  /** Missing for a port of Docker to which the container's rules do not apply. */
  endpoint?: EndpointView;
  /** Set for the container's own address and for a floating one, on which this host's firewall may not decide. */
  skipsFirewall?: boolean;
};

const PROTOCOLS = { TCP, UDP, SCTP };
const EVERYONE: Openness = { openTo: ['all'], except: [] };
/** The clients on the host itself, which its firewall does not keep from a published port. */
const LOCAL = ['host', 'containers'];

export function listPorts(workload: Workload, facts: PortFacts): api.ContainerPort[] {
  return listBindings(workload, facts).map((binding) => {
    const view = withClients(binding, facts);
    // The host still reaches the port at its other addresses than loopback.
    return {
      ...view,
      openTo: view.openTo.filter((client) => client === 'host' || !isHidden(client, binding, facts)),
    };
  });
}

/** Returns the ports on a bridge whose rules admit clients that arrive there as the world, which they deny. */
export function portsWithHiddenClients(
  workload: Workload,
  facts: PortFacts,
): { port: number; clients: string[] }[] {
  const byPort = new Groups<number, string>();
  for (const binding of listBindings(workload, facts))
    for (const client of withClients(binding, facts).openTo)
      if (isHidden(client, binding, facts)) byPort.add(binding.hostPort, client);
  return byPort.keys().map((port) => ({ port, clients: [...new Set(byPort.get(port))] }));
}

/** Whether Docker replaces the address of a client, so that the rules deny it. */
function isHidden(client: string, binding: Binding, facts: PortFacts): boolean {
  const { address, endpoint } = binding;
  if (endpoint?.port === undefined || isLoopback(address) || [endpoint.ipv4, endpoint.ipv6].includes(address))
    return false;
  const isReplaced = LOCAL.includes(client) || (client.includes(':') && !endpoint.ipv6);
  const { openTo } = withClients({ ...binding, skipsFirewall: true }, facts);
  return isReplaced && !openTo.includes('all') && !openTo.includes('hidden');
}

function listBindings({ endpoints, ports, networks }: Workload, facts: PortFacts): Binding[] {
  // Docker publishes through one of the container's networks, so the rules count only if they hold on all of them.
  const bridged = endpoints.length < networks.length ? undefined : endpoints.find(({ port }) => port);
  const ofDocker = ports.map((each) => ({ ...each, ...(bridged && { endpoint: bridged }) }));
  // Docker may list the ports of weir too, which then replace them.
  const all: Binding[] = [...ofDocker, ...endpoints.flatMap((endpoint) => bindingsOf(endpoint, facts))];
  const distinct = new Map(
    all.map((each) => [`${each.address} ${each.hostPort} ${each.protocol.toLowerCase()}`, each]),
  );
  return [...distinct.values()].toSorted((a, b) => a.hostPort - b.hostPort);
}

function bindingsOf(endpoint: EndpointView, { services }: PortFacts): Binding[] {
  const own = endpoint.ports.map(({ hostAddress, hostPort, address, port, protocol }) => ({
    address: hostAddress,
    hostPort,
    port,
    protocol,
    skipsFirewall: hostAddress === address,
  }));
  const balanced = services.flatMap(({ backends, hostPorts, floating = [], protocol }) => {
    const port = backends.find(({ address }) => address === endpoint.ipv4 || address === endpoint.ipv6)?.port;
    if (port === undefined) return [];
    return [
      ...hostPorts.flatMap((hostPort) =>
        ['0.0.0.0', '::'].map((address) => ({ address, hostPort, port, protocol })),
      ),
      ...floating.map(({ address, port: hostPort }) => ({
        address,
        hostPort,
        port,
        protocol,
        skipsFirewall: true,
      })),
    ];
  });
  return [...own, ...balanced].map((each) => ({ ...each, endpoint }));
}

function withClients(binding: Binding, { verdicts, firewall, isAudited }: PortFacts): api.ContainerPort {
  const { address, hostPort, port, endpoint } = binding;
  const protocol =
    (['UDP', 'SCTP'] as const).find((each) => each === binding.protocol.toUpperCase()) ?? 'TCP';
  const byRules =
    endpoint === undefined || endpoint.audit || isAudited
      ? EVERYONE
      : clientsByRules(verdicts, endpoint, { protocol: PROTOCOLS[protocol], port }, address);
  const view = { address, hostPort, port, protocol } as const;
  if (isLoopback(address))
    return {
      ...view,
      openTo: byRules.openTo.some((each) => ['all', 'host', 'hidden'].includes(each)) ? ['host'] : [],
      except: [],
    };
  const byFirewall = binding.skipsFirewall
    ? EVERYONE
    : firewall({ port: hostPort, protocol, addresses: [address], kind: 'published', owner: '' });
  const except = [...new Set([...byRules.except, ...byFirewall.except])];
  return { ...view, openTo: commonClients(byRules.openTo, byFirewall.openTo), except };
}

/** Docker relays all IPv6 clients to a container without IPv6, so the entry `hidden` admits these too. */
function clientsByRules(
  verdicts: Verdicts,
  endpoint: EndpointView,
  port: { protocol: number; port: number },
  address: string,
): Openness {
  const [subject, family] = [{ id: endpoint.identity, labels: endpoint.labels }, ipFamily(address)];
  const { openTo, except } = verdicts.clientsOf(subject, port, family);
  if (endpoint.port === undefined || openTo.includes('all') || !verdicts.admitsHidden(subject, port))
    return { openTo, except };
  return { openTo: [...(family === 6 && !endpoint.ipv6 ? ['::/0'] : []), ...openTo, 'hidden'], except };
}

function commonClients(byRules: string[], byFirewall: string[]): string[] {
  if (byFirewall.includes('all') || byFirewall.includes('world')) return byRules;
  if (byRules.includes('all')) return [...byFirewall, ...LOCAL];
  const common = byRules.flatMap((client) =>
    [...LOCAL, 'hidden'].includes(client) ? client : byFirewall.flatMap((other) => overlap(client, other)),
  );
  return [...new Set(common)];
}

/** Returns the narrower of two overlapping ranges. A set, or the other hosts, may lie in any range, so they are kept. */
function overlap(a: string, b: string): string[] {
  const named = [a, b].find((client) => !client.includes('/'));
  if (named !== undefined) return [named];
  if (cidrContains(parseCidr(a), parseCidr(b))) return [b];
  return cidrContains(parseCidr(b), parseCidr(a)) ? [a] : [];
}
