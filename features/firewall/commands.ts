/** Implements `weir firewall`. */
import { isDeepStrictEqual } from 'node:util';
import {
  type api,
  type Call,
  describeError,
  ipFamily,
  type Routes,
  UserError,
} from '../../base/core/index.ts';
import {
  type Chain,
  hasIpv6,
  listeningSockets,
  readChains,
  type SocketOwner,
  socketOwners,
  SSH_PORT,
  SSH_SERVERS,
  sshConnections,
} from '../../base/kernel/index.ts';
import type { DockerClient } from '../../driver/index.ts';
import type { Datapath } from '../../network/datapath/index.ts';
import type { Endpoints } from '../../network/endpoint/index.ts';
import type { AuditedChange, Extensions, PolicyRepository, Rollback } from '../../network/index.ts';
import type { ServiceRegistry } from '../../network/service/index.ts';
import {
  firewallLabel,
  type HostPolicy,
  type Openness,
  opennessCheck,
  parseFirewallRule,
} from '../../policy/index.ts';
import type { HostFirewall } from './host-firewall.ts';
import type { Lockout } from './lockout-checks.ts';

const PROTOCOLS: Record<UsedPort['protocol'], number> = { TCP: 6, UDP: 17, SCTP: 132 };
/** Docker's programs, whose sockets only reserve or relay a published port. */
const DOCKER_PROGRAMS: ReadonlySet<string> = new Set(['dockerd', 'docker-proxy']);

interface Sources extends PublishedSources {
  policy: PolicyRepository;
  rollback: Rollback;
  hostFirewall: HostFirewall;
  lockout: Lockout;
  audited: AuditedChange;
}

type RuleOptions = Call<'setFirewallRule'>['query'];

/**
 * Returns the routes of the firewall. Each change throws UserError HOST_LOCKOUT if it would cut an SSH connection,
 * unless it is forced.
 */
export function firewallRoutes(parts: Sources): Routes {
  const { hostFirewall, lockout, audited } = parts;
  return {
    getFirewall: () => describeFirewall(parts),
    getFirewallMode: () => ({ mode: hostFirewall.mode }),
    setFirewallMode: async ({ body, query, audit }) => {
      const { mode } = body();
      if (mode === 'enforce' && query.force !== true) lockout.checkEnforce();
      const before = hostFirewall.mode;
      try {
        await hostFirewall.setMode(mode);
      } finally {
        if (hostFirewall.mode !== before) audit({ event: 'firewall.mode', mode: hostFirewall.mode });
      }
      return { mode };
    },
    setFirewallRule: (call) =>
      audited(call, 'policy.import', () => set(parts, call.body().entries, call.query)),
    deleteFirewallRule: (call) => audited(call, 'policy.delete', () => unset(parts, call.query)),
  };
}

async function describeFirewall(parts: Sources): Promise<api.FirewallStatus> {
  const { notes, ...sources } = await publishedOn(parts);
  const ports = await usedPorts(sources);
  const {
    hostFirewall,
    rollback: { waiting },
  } = parts;
  const { mode, policy, tableProblem } = hostFirewall;
  const isInForce = mode === 'enforce' && tableProblem === undefined;
  const [enforced, open] = [exposureCheck(policy), exposureCheck(hostFirewall.policyOf([]))];
  const viewOf = (port: UsedPort): api.FirewallPort =>
    isInForce || !policy.isEnforced
      ? { ...port, ...enforced(port) }
      : { ...port, ...open(port), openToIfEnforced: enforced(port).openTo };
  const failure = tableProblem === undefined ? [] : [`the rules are not in force: ${tableProblem}`];
  return {
    mode,
    hasRules: policy.isEnforced,
    ...(waiting && { pending: waiting }),
    ports: ports.map(viewOf),
    notes: [...failure, ...notes, ...otherFirewalls(readChains())],
  };
}

async function set(parts: Sources, entries: string, options: RuleOptions): Promise<api.FirewallChange> {
  const { policy: before, host } = parts.hostFirewall;
  const { rule, warnings } = parseFirewallRule(entries, options.allHosts ? undefined : host.name);
  const file = { name: 'the list', text: JSON.stringify([rule]) };
  const { revision } = await parts.policy.import([file], { ...options, replaceAll: false });
  const effect = await describeEffect(parts, before, options);
  return { revision, ...effect, warnings: [...warnings, ...effect.warnings] };
}

async function unset(parts: Sources, options: RuleOptions): Promise<api.FirewallChange> {
  const { policy: before, host } = parts.hostFirewall;
  const label = firewallLabel(options.allHosts ? undefined : host.name);
  if (parts.policy.select([label]).length === 0)
    throw new UserError('POLICY_NOT_FOUND', `no rule has the label ${label}`, {
      hint: `try it ${options.allHosts ? 'without' : 'with'} --all-hosts; \`weir policy get\` shows all rules`,
    });
  const { revision } = await parts.policy.delete({ labels: [label] }, options);
  return { revision, ...(await describeEffect(parts, before, options)) };
}

async function describeEffect(
  parts: Sources,
  former: HostPolicy,
  { allHosts }: RuleOptions,
): Promise<Omit<api.FirewallChange, 'revision'>> {
  const { mode, policy, host } = parts.hostFirewall;
  const { notes, ...sources } = await publishedOn(parts);
  const ports = await usedPorts(sources);
  const [before, after] = [exposureCheck(former), exposureCheck(policy)];
  const own = firewallLabel(allHosts ? undefined : host.name);
  const others = policy.rules.filter(({ rule }) => rule.labels?.includes(own) !== true);
  const names = others.map(({ number, rule }) => rule.labels?.join(' ') || `number ${number}`);
  return {
    mode,
    hasRules: policy.isEnforced,
    changed: ports
      .filter((port) => !isDeepStrictEqual(before(port), after(port)))
      .map((port) => ({ ...port, ...after(port) })),
    ssh: sshPortsAmong(ports).map((port) => ({
      port,
      ...after({ port, protocol: 'TCP', addresses: ['0.0.0.0', '::'], kind: 'process' }),
    })),
    warnings: [
      ...notes,
      ...(names.length > 0 ? [`other rules select this host too: ${names.join(', ')}`] : []),
    ],
  };
}

/** Returns the ports of SSH servers; 22 if none is found. */
function sshPortsAmong(ports: readonly UsedPort[]): number[] {
  const servers = ports.filter(
    ({ port, protocol, addresses, owner }) =>
      protocol === 'TCP' &&
      !addresses.every(isLoopback) &&
      (port === SSH_PORT || SSH_SERVERS.includes(owner)),
  );
  const found = new Set([...servers, ...sshConnections()].map(({ port }) => port));
  return found.size === 0 ? [SSH_PORT] : [...found];
}

// Tells to whom the ports of the host are open, and which other firewalls filter them too.

/** Returns a function that tells to whom a port is open if this policy is enforced. */
export function exposureCheck(policy: HostPolicy): (port: Omit<UsedPort, 'owner'>) => Openness {
  const openness = opennessCheck(policy);
  return ({ port, protocol, addresses, kind }) =>
    addresses.every(isLoopback)
      ? { openTo: ['host'], except: [] }
      : openness({
          protocol: PROTOCOLS[protocol],
          port,
          families: addresses.map(ipFamily),
          hasContainers: kind !== 'published' && kind !== 'service',
        });
}

/** Returns a note for each other firewall that may close what weir leaves open. */
export function otherFirewalls(chains: readonly Chain[]): api.FirewallStatus['notes'] {
  const inputs = chains.filter(({ hook }) => hook === 'input');
  const names = inputs.flatMap(({ table, name, drops, rules }) => {
    if (table === 'firewalld') return 'firewalld';
    // a disabled ufw leaves its empty chains
    const isUfw = rules.some(({ jump }) => jump?.startsWith('ufw') === true);
    if (isUfw && chains.some((chain) => /^ufw6?-before-input$/.test(chain.name) && chain.rules.length > 0))
      return 'ufw';
    return drops ? `the chain ${name} of the table ${table}` : [];
  });
  return [...new Set(names)].map(
    (name) => `${name} filters too, and may close ports that are listed as open`,
  );
}

export interface PublishedSources {
  datapath: Datapath;
  endpoints: Endpoints;
  services: ServiceRegistry;
  extensions: Extensions;
  docker: DockerClient;
  hasDocker: () => boolean;
}

/** Collects the ports that weir and Docker publish on this host. `notes` says so if Docker does not answer. */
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

/**
 * Returns the published ports of containers, without those on a container's own address, which are no ports of the
 * host.
 */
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
    ...floating.map(({ address, port }) =>
      usedPort('service', name, { addresses: [address], port, protocol }),
    ),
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

// Lists the ports of the host that accept connections: those of sockets, and published ones, which need no socket.

export type UsedPort = Pick<api.FirewallPort, 'port' | 'protocol' | 'addresses' | 'kind' | 'owner' | 'pid'>;

export interface PortSources {
  /** The ports of weir, before those that Docker lists: it may list the same ones. */
  published: readonly UsedPort[];
  /** Names of the running containers, by ID. */
  containers: ReadonlyMap<string, string>;
}

export function isLoopback(address: string): boolean {
  return address === '::1' || address.startsWith('127.');
}

/** Returns one item for each port and owner, sorted by port. Loopback addresses have items of their own. */
export async function usedPorts({ published, containers }: PortSources): Promise<UsedPort[]> {
  const sockets = (['TCP', 'UDP'] as const).flatMap((protocol) =>
    listeningSockets(protocol === 'TCP' ? 'tcp' : 'udp').map((socket) => ({ ...socket, protocol })),
  );
  const owners = await socketOwners(sockets.map(({ inode }) => inode));
  const taken = new Set(published.map(({ port, protocol }) => `${port} ${protocol}`));
  const listening = sockets.flatMap(
    ({ local: { address, port }, protocol, inode, isIpv6Only }): UsedPort[] => {
      const owner = owners.get(inode);
      const mayReserve = owner?.pid === process.pid || DOCKER_PROGRAMS.has(owner?.name ?? '');
      if (mayReserve && taken.has(`${port} ${protocol}`)) return [];
      const addresses = address === '::' && !isIpv6Only ? ['0.0.0.0', '::'] : [address];
      return [{ port, protocol, addresses, ...describe(owner, containers) }];
    },
  );
  return merged([...published, ...listening]).toSorted(
    (a, b) => a.port - b.port || a.protocol.localeCompare(b.protocol),
  );
}

function describe(
  owner: SocketOwner | undefined,
  containers: PortSources['containers'],
): Pick<UsedPort, 'kind' | 'owner' | 'pid'> {
  if (owner === undefined) return { kind: 'kernel', owner: 'kernel' };
  const { pid, name, containerId = '' } = owner;
  if (pid === process.pid) return { kind: 'process', owner: 'weir agent', pid };
  const container = containers.get(containerId);
  return container === undefined
    ? { kind: 'process', owner: name, pid }
    : { kind: 'host-network', owner: container, pid };
}

function merged(ports: readonly UsedPort[]): UsedPort[] {
  const found = new Map<string, UsedPort>();
  for (const next of ports) {
    const key = `${next.port} ${next.protocol} ${next.addresses.every(isLoopback)} ${next.owner}`;
    const first = found.get(key) ?? next;
    found.set(key, { ...first, addresses: [...new Set([...first.addresses, ...next.addresses])].toSorted() });
  }
  return [...found.values()];
}
