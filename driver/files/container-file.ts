/**
 * Parses the two files in which dockerd stores a container: `config.v2.json` and `hostconfig.json`, in `containers/ID/`
 * of its data folder. They have the container's name, labels, networks and ports. The agent reads them because Docker's
 * API does not describe a container while dockerd is starting it, which is when weir needs to know.
 */
import { existsSync, readFileSync } from 'node:fs';
import { seriesOf } from '../../base/identity/index.ts';
import { basename, join } from 'node:path';
import { leadsToSender, readResolverFile } from '../../base/core/index.ts';
import type { PrivateNames, WantedPort } from '../../network/endpoint/index.ts';
import { type ProxyVariable, findProxyVariables } from '../../policy/index.ts';

const MAX_HOSTS_BYTES = 1 << 20;

export interface ContainerFile {
  id: string;
  name: string;
  hostname: string;
  domain: string;
  /** Labels of the container, including those of its image. */
  labels: Record<string, string>;
  /** The proxy variables in its environment, such as HTTPS_PROXY. */
  proxies: ProxyVariable[];
  /** The ID of the image, as in "sha256:…". */
  image: string;
  series?: string | undefined;
  /** Digest of the image's manifest for the container's platform; empty unless containerd stores the images. */
  manifest: string;
  /** Storage driver, for example "overlay2". */
  storage: string;
  /** Whether dockerd counts it as running. The process may have ended already. */
  isRunning: boolean;
  /** The ID of its main process; 0 unless it runs. */
  pid: number;
  startedAt?: string | undefined;
  /** The exposed ports, such as "80/tcp". */
  exposed: string[];
  /** Whether its process has ended, which dockerd does not store until the container has left its networks. */
  hasEnded: boolean;
  /** Why it could not start again; empty if it runs, has never run, or has not tried. */
  restartError: string;
  /** Whether it has a HEALTHCHECK. */
  isChecked: boolean;
  /** Wall time in milliseconds at which the container stopped last; a time long ago if it has never run. */
  finishedAt: number;
  /** ID of its last network namespace; empty before the first start. */
  sandbox: string;
  /** Configured networks by name. */
  networks: Map<string, ContainerNetwork>;
}

interface ContainerNetwork {
  /** The network's ID; empty before the container's first start. */
  id: string;
  /** Addresses from `--ip` and `--ip6`. */
  addresses: string[];
  /** Addresses since the last start. */
  current: string[];
  /** DNS names besides that of the container. */
  aliases: string[];
  /** From `--link`: the other container's name, and the name by which this container resolves it. */
  links: { target: string; alias: string }[];
  /** The name from Compose's `interface_name`; empty if none is configured. */
  interfaceName: string;
}

interface Content {
  ID: string;
  Name: string;
  Image: string;
  ImageManifest?: { digest?: string } | null;
  Driver: string;
  /** `Pid` is 0 if the container is created, stopped, or waiting for a restart. */
  State: { Pid: number; StartedAt?: string; FinishedAt: string; Health?: object | null; Error?: string };
  HasBeenStartedBefore?: boolean;
  Config: {
    Image?: string;
    Cmd?: string[] | null;
    Tty?: boolean;
    Hostname?: string;
    Domainname?: string;
    Env?: string[] | null;
    Labels?: Record<string, string> | null;
    ExposedPorts?: object | null;
  };
  NetworkSettings: {
    SandboxID?: string;
    Networks?: Record<string, NetworkContent | null> | null;
  };
}

interface NetworkContent {
  NetworkID?: string;
  IPAMConfig?: { IPv4Address?: string; IPv6Address?: string } | null;
  IPAddress?: string;
  GlobalIPv6Address?: string;
  Aliases?: string[] | null;
  /** "NAME:ALIAS" or "NAME". */
  Links?: string[] | null;
  DriverOpts?: Record<string, string> | null;
  /** Since Docker 25. */
  DNSNames?: string[] | null;
}

/** The settings that give a container more rights than Docker's defaults. */
export interface Privileges {
  Privileged?: boolean;
  CapAdd?: string[] | null;
  PidMode?: string;
}

interface HostConfig extends Privileges {
  Dns?: string[] | null;
  /** "NAME:ADDRESS". */
  ExtraHosts?: string[] | null;
  /** The links on the default bridge, as "/NAME:/CONTAINER/ALIAS". */
  Links?: string[] | null;
  RestartPolicy?: { Name?: string };
  VolumesFrom?: string[] | null;
  PortBindings?: Record<string, { HostPort?: string }[] | null> | null;
  PublishAllPorts?: boolean;
}

export function containerFile(folder: string, id: string): string {
  return `${folder}/containers/${id}/config.v2.json`; // not `join`, which is as slow as the `stat` of the file
}

function seriesIn({ Name, Config: { Image = '', Cmd, Tty = false } }: Content): string | undefined {
  return seriesOf({ name: Name.slice(1), image: Image, command: Cmd ?? [], hasTerminal: Tty });
}

/** Reads the file of a container in Docker's data folder. Throws if it does not exist or has an unknown format. */
export function readContainerFile(folder: string, id: string): ContainerFile {
  const text = readFileSync(containerFile(folder, id), 'utf8');
  const content = JSON.parse(text) as Content;
  const networks = Object.entries(content.NetworkSettings.Networks ?? {});
  return {
    id: content.ID,
    name: content.Name.slice(1),
    hostname: content.Config.Hostname ?? '',
    domain: content.Config.Domainname ?? '',
    labels: content.Config.Labels ?? {},
    proxies: findProxyVariables(content.Config.Env ?? []),
    image: content.Image,
    series: seriesIn(content),
    manifest: content.ImageManifest?.digest ?? '',
    storage: content.Driver,
    isRunning: content.State.Pid !== 0,
    pid: content.State.Pid,
    startedAt: content.State.StartedAt,
    exposed: Object.keys(content.Config.ExposedPorts ?? {}),
    hasEnded: content.State.Pid !== 0 && !existsSync(`/proc/${content.State.Pid}`),
    restartError: parseRestartError(content),
    isChecked: (content.State.Health ?? null) !== null,
    finishedAt: Date.parse(content.State.FinishedAt),
    sandbox: content.NetworkSettings.SandboxID ?? '',
    networks: new Map(networks.map(([name, network]) => [name, toContainerNetwork(network)])),
  };
}

/** Returns the settings that a container was created with; an empty object if its file cannot be read. */
export function readHostConfig(folder: string, id: string): HostConfig {
  try {
    return JSON.parse(readFileSync(join(folder, 'containers', id, 'hostconfig.json'), 'utf8')) as HostConfig;
  } catch {
    return {};
  }
}

/** Returns the DNS servers that a container was created with; empty if it has none or is unknown. */
export function readDnsServers(folder: string, id: string): string[] {
  return readHostConfig(folder, id).Dns ?? [];
}

/** Returns the names from a container's `--link` and `--add-host`. Throws as `readContainerFile`. */
export function readPrivateNames(folder: string, id: string): PrivateNames {
  const config = readHostConfig(folder, id);
  const networks = [...readContainerFile(folder, id).networks.values()];
  return {
    links: [...withHostnames(folder, id, parseLinks(config)), ...networks.flatMap(({ links }) => links)],
    hosts: (config.ExtraHosts ?? []).flatMap((text) => {
      const [, name, address = ''] = /^([^:]+):(.*)$/.exec(text) ?? [];
      return name === undefined || leadsToSender(address) ? [] : { name, address };
    }),
  };
}

/**
 * Adds the hostname of each target to the links on the default bridge. These links follow a target that is renamed, but
 * keep its former name. Docker writes each one to the container's `/etc/hosts`, as "ADDRESS\tALIAS HOSTNAME NAME".
 */
function withHostnames(folder: string, id: string, links: PrivateNames['links']): PrivateNames['links'] {
  if (links.length === 0) return links;
  const text = readResolverFile(join(folder, 'containers', id, 'hosts'), MAX_HOSTS_BYTES);
  const lines = [...text.matchAll(/^\S+\t(\S+) ([-\w.]{1,64})\s/gm)];
  return links.flatMap((link) => {
    const target = lines.find(([, alias]) => alias === link.alias)?.[2];
    return target === undefined ? link : [{ ...link, target }, link];
  });
}

/** Returns the ports of a container's `-p` and `-P`. `hostPort` is 0 if any free port may be chosen. */
export function readPorts(folder: string, { id, exposed }: ContainerFile): WantedPort[] {
  const { PortBindings, PublishAllPorts } = readHostConfig(folder, id);
  return exposed.flatMap((name) => {
    const [port, protocol = 'tcp'] = name.split('/');
    const bound = PortBindings?.[name] ?? [];
    const bindings = bound.length === 0 && PublishAllPorts === true ? [{ HostPort: '' }] : bound;
    return bindings.flatMap(({ HostPort = '' }) => {
      const [hostPort = 0, hostPortEnd = hostPort] = HostPort.split('-').map(Number);
      return Number(port) > 0 ? { protocol, port: Number(port), hostPort, hostPortEnd } : [];
    });
  });
}

function parseRestartError({ State, HasBeenStartedBefore }: Content): string {
  return State.Pid === 0 && HasBeenStartedBefore === true ? (State.Error ?? '') : '';
}

function toContainerNetwork(content: NetworkContent | null): ContainerNetwork {
  const { IPv4Address, IPv6Address } = content?.IPAMConfig ?? {};
  return {
    id: content?.NetworkID ?? '',
    addresses: [IPv4Address, IPv6Address].flatMap((address) => address || []),
    current: [content?.IPAddress, content?.GlobalIPv6Address].flatMap((address) => address || []),
    aliases: [...(content?.Aliases ?? []), ...(content?.DNSNames ?? [])],
    links: parseLinks(content),
    interfaceName: parseInterfaceName(content),
  };
}

function parseInterfaceName(content: NetworkContent | null): string {
  return content?.DriverOpts?.['com.docker.network.endpoint.ifname'] ?? '';
}

function parseLinks(content: Pick<NetworkContent, 'Links'> | null): ContainerNetwork['links'] {
  return (content?.Links ?? []).map((link) => {
    const [target = '', alias = target] = link.split(':').map((name) => basename(name));
    return { target, alias };
  });
}
