/**
 * `weir adopt` replaces Docker networks by ones with another driver, which is called a "move". Docker forgets a
 * network's settings when it is removed, so a failure or a power cut halfway would leave nothing to restore it from.
 * The command therefore first stores a "journal" in the agent.
 *
 * This file defines the journal, and builds its parts from what Docker reports. It describes the networks, the Compose
 * files and the containers ("members") for both "ends" of the move, `before` and `after`. reach.ts can then get to
 * either end from any state in between.
 */
import { createHash } from 'node:crypto';
import { findContainer, ipFamily, ownerReference } from '../../../base/core/index.ts';
import type { Hooks } from '../compose/hooks.ts';
import {
  type Container,
  type Endpoint,
  endpointsOf,
  type EndpointSettings,
  nameOf,
  type Network,
  type NetworkSpec,
} from '../docker.ts';

export type End = 'before' | 'after';

/** A published TCP port. `hostPort` is 0 if Docker chooses one at each start. */
export interface Port {
  port: number;
  hostAddress: string;
  hostPort: number;
}

/** A container as it was before the move. */
export interface Member {
  id: string;
  name: string;
  state: 'running' | 'paused' | 'restarting' | 'stopped';
  /** Whether it changes its networks while it runs, because Docker would remove it when it stops (`--rm`). */
  staysUp: boolean;
  wasHealthy: boolean;
  /** Its settings for the networks that move, by their names. */
  endpoints: Record<string, EndpointSettings>;
  /** The MAC address that its user has set for its first network. */
  mac?: string | undefined;
  /** The containers of this move that must start before it. */
  follows: { id: string; mustBeHealthy: boolean }[];
  /** The published ports that accepted connections before the move. */
  ports: Port[];
  /** The addresses to keep, on any of its networks. A journal of 0.4.0 lacks this field and the next two. */
  addresses?: Record<string, string[]>;
  startedAt?: string;
  hooks?: Hooks;
}

/** The keys of the networks that have weir's driver in a file, before and after the move. */
export interface FileChange extends Record<End, string[]> {
  path: string;
  /** The `version` for a file that has to be created. */
  version?: string | undefined;
}

export interface Journal {
  title: string;
  networks: Record<End, NetworkSpec>[];
  files: FileChange[];
  members: Member[];
}

/**
 * The endpoint option that passes a MAC address to weir's driver. Since Docker 25, connecting a container drops the
 * regular field.
 */
export const MAC_OPTION = 'weir.mac';

export const journalId = ({ title }: Journal): string =>
  createHash('sha256').update(title).digest('hex').slice(0, 16);

/** The value that each option effectively has if a network does not set it. */
const UNSET: Record<string, string> = {
  'com.docker.network.driver.mtu': '0',
  'com.docker.network.bridge.host_binding_ipv4': '0.0.0.0',
  'com.docker.network.bridge.enable_icc': 'true',
  'com.docker.network.bridge.enable_ip_masquerade': 'true',
  'com.docker.network.bridge.gateway_mode_ipv4': 'nat',
  'com.docker.network.bridge.gateway_mode_ipv6': 'nat',
  'com.docker.network.bridge.trusted_host_interfaces': '',
};

/**
 * Returns a specification that recreates a network with the same subnets, even if Docker has chosen them. `defaults`
 * names the options that dockerd gives to new bridge networks. A bridge that was created before such a default lacks
 * the option, so the specification sets it to its neutral value, and the replacement behaves the same.
 */
export function specOf(network: Network, defaults: readonly string[]): NetworkSpec {
  const { Name, Driver, EnableIPv4, EnableIPv6, Internal, Attachable, IPAM, Labels } = network;
  const unset = Object.entries(UNSET).filter(([name]) => Driver === 'bridge' && defaults.includes(name));
  const Options = { ...Object.fromEntries(unset), ...network.Options };
  // Docker 20.10 lists an IPv6 gateway with a prefix length, and Docker 29 lists fields that are not set.
  const Config = (IPAM.Config ?? []).map(({ Gateway, IPRange, ...rest }) => ({
    ...rest,
    ...(Gateway && { Gateway: Gateway.replace(/\/.*/, '') }),
    ...(IPRange?.includes('/') && { IPRange }),
  }));
  const families = { EnableIPv6, ...(EnableIPv4 !== undefined && { EnableIPv4 }) };
  return { Name, Driver, ...families, Internal, Attachable, IPAM: { ...IPAM, Config }, Options, Labels };
}

/** Returns the specification with Docker's IPAM driver in place of weir's, and the same subnets. */
export function withDockerIpam(spec: NetworkSpec): NetworkSpec {
  return spec.IPAM.Driver === 'weir'
    ? { ...spec, IPAM: { ...spec.IPAM, Driver: 'default', Options: null } }
    : spec;
}

/**
 * Returns whether a MAC address is derived from the IP address, as before Docker 28. It must then change with that
 * address.
 */
function hasDerivedMac({ MacAddress, IPAddress }: Endpoint): boolean {
  const bytes = IPAddress.split('.').map((byte) => Number(byte).toString(16).padStart(2, '0'));
  return MacAddress === ['02', '42', ...bytes].join(':');
}

/** Returns the MAC address that the user has set for the first network, also if an earlier move made it an option. */
export function fixedMac(container: Container): string | undefined {
  const options = endpointsOf(container)[container.HostConfig.NetworkMode]?.DriverOpts;
  return (container.Config.MacAddress || options?.[MAC_OPTION])?.toLowerCase();
}

/** Returns the settings with which a container is connected again. `NetworkMode` names its first network. */
function settingsOf(endpoint: Endpoint, container: Container, network: string): EndpointSettings {
  const { IPAMConfig = null, Links = null, Aliases = null, DriverOpts, GwPriority = 0 } = endpoint;
  const fixed = container.HostConfig.NetworkMode === network ? fixedMac(container) : undefined;
  // On secondary networks, Docker does not show whether a MAC address is fixed. Keeping a random one does no harm.
  const keepsCurrentMac = container.HostConfig.NetworkMode !== network && !hasDerivedMac(endpoint);
  const mac = fixed ?? (keepsCurrentMac ? endpoint.MacAddress : undefined);
  const settings = { IPAMConfig, Links, Aliases, GwPriority, DriverOpts: DriverOpts ?? null };
  return mac ? { ...settings, MacAddress: mac, DriverOpts: { ...DriverOpts, [MAC_OPTION]: mac } } : settings;
}

/** Returns those of a container's addresses on one network that Docker has chosen. */
export function dynamicAmong(addresses: readonly string[], settings: EndpointSettings | undefined): string[] {
  return addresses.filter((address) => !settings?.IPAMConfig?.[`IPv${ipFamily(address)}Address`]);
}

export function stateOf({ State }: Container): Member['state'] {
  if (State.Restarting) return 'restarting';
  if (State.Paused) return 'paused';
  return State.Running ? 'running' : 'stopped';
}

/** Returns the IDs or names of the containers whose network, process or IPC namespace a container uses. */
export function hostsOf({ HostConfig: { NetworkMode, PidMode = '', IpcMode = '' } }: Container): string[] {
  return [NetworkMode, PidMode, IpcMode].flatMap((mode) => ownerReference(mode) ?? []);
}

/** Returns whether `reference`, a name or at least 12 digits of an ID, refers to this container. */
export function isMeant(container: Container, reference: string): boolean {
  return findContainer([{ id: container.Id, name: nameOf(container) }], reference, 12) !== undefined;
}

/** Returns the containers on these networks, and the running ones that share a namespace with one of them. */
export function affectedAmong(all: readonly Container[], networks: readonly string[]): Container[] {
  return withGuests(
    all.filter((each) => networks.some((name) => name in endpointsOf(each))),
    all,
  );
}

/** Returns these containers, and the running ones among `all` that share a namespace with one of them. */
export function withGuests(hosts: readonly Container[], all: readonly Container[]): Container[] {
  const affected = new Set(hosts);
  // The loop also visits the containers that it adds, so it follows chains of shared namespaces.
  for (const host of affected)
    for (const guest of all)
      if (guest.State.Running && hostsOf(guest).some((reference) => isMeant(host, reference)))
        affected.add(guest);
  return [...affected].toSorted((a, b) => (a.Name < b.Name ? -1 : 1));
}

/** Records a container's state for the journal. The caller fills in `follows`, `ports`, `addresses` and `hooks`. */
export function toMember(container: Container, networks: readonly string[]): Member {
  const moving = Object.entries(endpointsOf(container)).filter(([name]) => networks.includes(name));
  return {
    id: container.Id,
    name: nameOf(container),
    state: stateOf(container),
    staysUp: container.State.Running && container.HostConfig.AutoRemove === true,
    wasHealthy: stateOf(container) === 'running' && container.State.Health?.Status === 'healthy',
    endpoints: Object.fromEntries(moving.map(([name, each]) => [name, settingsOf(each, container, name)])),
    mac: fixedMac(container),
    startedAt: container.State.StartedAt,
    follows: [],
    ports: [],
  };
}
