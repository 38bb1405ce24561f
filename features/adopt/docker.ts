/**
 * The few calls of Docker's API that `weir adopt` needs to move containers to other networks. They use dockerd's
 * newest API version, except to inspect a container.
 */
import { request } from 'node:http';
import { text } from 'node:stream/consumers';
import { setTimeout as sleep } from 'node:timers/promises';
import { CommandError } from '../../base/command/index.ts';
import { tryAddress } from '../../base/core/index.ts';
import type { ContainerSummary } from '../../driver/index.ts';

export const PROJECT = 'com.docker.compose.project';
export const SERVICE = 'com.docker.compose.service';
/** The label with a network's key in its Compose file. */
export const NETWORK_KEY = 'com.docker.compose.network';
/** The label with a hash of the definition from which Compose has created a container or network. */
export const CONFIG_HASH = 'com.docker.compose.config-hash';

export type Labels = Record<string, string>;

/** What a network is created from. */
export interface NetworkSpec {
  Name: string;
  Driver: string;
  EnableIPv4?: boolean;
  EnableIPv6: boolean;
  Internal: boolean;
  Attachable: boolean;
  IPAM: {
    Driver: string;
    Options?: Labels | null;
    Config?: { Subnet?: string; IPRange?: string; Gateway?: string; AuxiliaryAddresses?: Labels }[] | null;
  };
  Options: Labels | null;
  Labels: Labels | null;
}

export interface Network extends NetworkSpec {
  Id: string;
  Scope: string;
  ConfigFrom?: { Network: string };
  /** The running containers by ID, with addresses such as 172.18.0.2/16. A list of networks has none. */
  Containers?: Record<string, { Name: string; IPv4Address: string; IPv6Address: string }> | null;
}

/** How a container is connected to a network. */
export interface EndpointSettings {
  IPAMConfig?: { IPv4Address?: string; IPv6Address?: string; LinkLocalIPs?: string[] } | null;
  Links?: string[] | null;
  Aliases?: string[] | null;
  DriverOpts?: Labels | null;
  GwPriority?: number;
  MacAddress?: string;
}

export interface Endpoint extends EndpointSettings {
  /** The network's ID; empty until the container has started on this network. */
  NetworkID: string;
  IPAddress: string;
  GlobalIPv6Address: string;
}

export interface Container {
  Id: string;
  /** The container's name, with a leading slash. */
  Name: string;
  State: {
    Running: boolean;
    Paused: boolean;
    Restarting: boolean;
    ExitCode: number;
    Pid?: number;
    StartedAt: string;
    Health?: { Status: string } | null;
  };
  Config: {
    Image: string;
    Labels: Labels | null;
    Env: string[] | null;
    MacAddress?: string;
    ExposedPorts?: object | null;
  };
  /** The program, and its arguments. */
  Path?: string;
  Args?: string[] | null;
  HostConfig: {
    NetworkMode: string;
    PidMode?: string;
    IpcMode?: string;
    AutoRemove?: boolean;
    Privileged?: boolean;
    CapAdd?: string[] | null;
    /** "NAME:ADDRESS". */
    ExtraHosts?: string[] | null;
    Tmpfs?: Labels | null;
    PublishAllPorts?: boolean;
    PortBindings?: Record<string, { HostIp?: string; HostPort?: string }[] | null> | null;
  };
  Mounts: { Type: string; Source?: string; Destination: string }[] | null;
  NetworkSettings: { Networks: Record<string, Endpoint> | null };
}

/** A command to run in a container. */
export interface Exec {
  Cmd: string[];
  User: string;
  Privileged: boolean;
  WorkingDir: string;
  Env: string[];
}

/** API 1.51 is the last version that tells a MAC address that the user has set from one that Docker has chosen. */
const LAST_WITH_MAC = 51;
const EMPTY_TAR = Buffer.alloc(1024);
const POLL_MS = 100;
const NOT_MODIFIED = 304;
const NOT_FOUND = 404;

export class DockerRefused extends CommandError {
  readonly status: number;

  constructor(status: number, message: string) {
    super(message);
    this.status = status;
  }
}

export const nameOf = ({ Name }: Container): string => Name.replace(/^\//, '');
export const endpointsOf = ({ NetworkSettings }: Container): Record<string, Endpoint> =>
  NetworkSettings.Networks ?? {};
/** Returns the addresses that a container has on a network now; none if it is stopped. */
export function addressesOn(container: Container, network: string): string[] {
  const { IPAddress, GlobalIPv6Address } = endpointsOf(container)[network] ?? {};
  return [IPAddress, GlobalIPv6Address].flatMap((address) => tryAddress(address ?? '') ?? []);
}

/** Each method rejects with DockerRefused, which has Docker's message, or with CommandError if Docker does not answer. */
export class Docker {
  readonly #socketPath: string;
  #inspectPrefix: Promise<string> | undefined;

  constructor(socketPath: string) {
    this.#socketPath = socketPath;
  }

  networks(): Promise<Network[]> {
    return this.#call('GET', '/networks');
  }

  network(name: string): Promise<Network> {
    return this.#call('GET', `/networks/${encodeURIComponent(name)}`);
  }

  async createNetwork(spec: NetworkSpec): Promise<void> {
    await this.#call('POST', '/networks/create', { ...spec, CheckDuplicate: true });
  }

  async removeNetwork(id: string): Promise<void> {
    await this.#call('DELETE', `/networks/${id}`);
  }

  /** Connects a container to a network. Also works for a stopped container, which then starts on this network. */
  async connect(network: string, Container: string, EndpointConfig: EndpointSettings): Promise<void> {
    await this.#call('POST', `/networks/${encodeURIComponent(network)}/connect`, {
      Container,
      EndpointConfig,
    });
  }

  async disconnect(network: string, Container: string): Promise<void> {
    await this.#call('POST', `/networks/${encodeURIComponent(network)}/disconnect`, { Container });
  }

  /** Lists all containers, running or not. */
  list(): Promise<ContainerSummary[]> {
    return this.#call('GET', '/containers/json?all=true');
  }

  /** Resolves to undefined for a container that no longer exists. */
  async inspect(id: string): Promise<Container | undefined> {
    const prefix = await (this.#inspectPrefix ??= this.#versionWithMac());
    return this.#call<Container>('GET', `${prefix}/containers/${id}/json`).catch(ignoreMissing);
  }

  /** Returns the start of a path in the API version `LAST_WITH_MAC`; '' if dockerd does not offer that. */
  async #versionWithMac(): Promise<string> {
    const { ApiVersion, MinAPIVersion } = await this.#call<{ ApiVersion: string; MinAPIVersion: string }>(
      'GET',
      '/version',
    );
    const isOffered = minorOf(MinAPIVersion) <= LAST_WITH_MAC && LAST_WITH_MAC <= minorOf(ApiVersion);
    return isOffered ? `/v1.${LAST_WITH_MAC}` : '';
  }

  async inspectAll(ids?: readonly string[]): Promise<Container[]> {
    const all = ids ?? (await this.list()).map(({ Id }) => Id);
    return (await Promise.all(all.map((id) => this.inspect(id)))).filter((each) => each !== undefined);
  }

  /** Returns the paths in which a container's file system differs from its image. */
  async changedPaths(id: string): Promise<string[]> {
    const changes = await this.#call<{ Path: string }[] | null>('GET', `/containers/${id}/changes`);
    return (changes ?? []).map(({ Path }) => Path);
  }

  /** Changes a container's state. A stop uses its own signal and timeout. Starting or stopping twice does no harm. */
  async change(id: string, verb: 'start' | 'stop' | 'pause' | 'unpause'): Promise<void> {
    await this.#call('POST', `/containers/${id}/${verb}`);
  }

  /** Runs a command in a container, and resolves to its exit code. The signal ends only the wait. */
  async exec(id: string, command: Exec, signal: AbortSignal): Promise<number> {
    const { Id } = await this.#call<{ Id: string }>('POST', `/containers/${id}/exec`, command);
    await this.#call('POST', `/exec/${Id}/start`, { Detach: true });
    for (; ; await sleep(POLL_MS, undefined, { signal })) {
      const { Running, ExitCode } = await this.#call<{ Running: boolean; ExitCode: number | null }>(
        'GET',
        `/exec/${Id}/json`,
      );
      if (!Running && ExitCode !== null) return ExitCode;
    }
  }

  /** Creates and starts a container. */
  async run(name: string, spec: object): Promise<void> {
    await this.#call('POST', `/containers/create?name=${name}`, spec);
    await this.change(name, 'start');
  }

  async createEmptyImage(name: string): Promise<void> {
    await this.#call('POST', `/images/create?fromSrc=-&repo=${name}`, EMPTY_TAR);
  }

  /** Removes a container, also a running one, or an image. Idempotent. */
  async remove(kind: 'containers' | 'images', name: string): Promise<void> {
    await this.#call('DELETE', `/${kind}/${name}?force=true`).catch(ignoreMissing);
  }

  #call<Result>(method: string, path: string, body?: object): Promise<Result> {
    const socketPath = this.#socketPath;
    const isTar = Buffer.isBuffer(body);
    const headers = body === undefined ? {} : { 'content-type': `application/${isTar ? 'x-tar' : 'json'}` };
    return new Promise((resolve, reject) => {
      const fail = (error: Error): void =>
        reject(
          error instanceof CommandError
            ? error
            : new CommandError(`cannot reach Docker at ${socketPath}: ${error.message}`),
        );
      const outgoing = request({ socketPath, method, path, headers, agent: false }, (response) => {
        text(response)
          .then((answer) => parseAnswer(response.statusCode ?? 0, answer) as Result)
          .then(resolve, fail);
      });
      outgoing.on('error', fail).end(body === undefined || isTar ? body : JSON.stringify(body));
    });
  }
}

function ignoreMissing(error: unknown): undefined {
  if (error instanceof DockerRefused && error.status === NOT_FOUND) return undefined;
  throw error;
}

const minorOf = (version: string): number => Number(version.split('.')[1]);

function parseAnswer(status: number, answer: string): unknown {
  // An import reports its progress in several lines.
  const content = JSON.parse(answer.trim().split('\n').at(-1) || 'null') as { message?: string } | null;
  if (status <= NOT_MODIFIED) return content;
  throw new DockerRefused(status, content?.message ?? `Docker has answered with status ${status}`);
}
