/**
 * Reads Docker's own bridges and their endpoints from the database of libnetwork. It names the container of a new veth
 * pair before that container's command runs, and also while dockerd starts. Docker's API and its events do neither.
 */
import { join } from 'node:path';
import { isOwnOption } from '../../network/endpoint/index.ts';
import { readBucket } from './bolt.ts';
import { DATABASE } from './sandbox-record.ts';

export interface DockerBridge {
  /** The ID and the name of Docker's network. */
  id: string;
  name: string;
  /** The name of the bridge device, such as "docker0". */
  device: string;
  internal: boolean;
  /** The addresses of the gateway with their prefix lengths, such as "172.17.0.1/16". */
  prefixes: string[];
  /** The network's `weir.…` options, which Docker stores but ignores. */
  options: Record<string, string>;
}

export interface DockerPort {
  protocol: number;
  hostAddress: string;
  hostPort: number;
  address: string;
  port: number;
}

export interface BridgeEndpoint {
  id: string;
  bridge: DockerBridge;
  addresses: { ipv4?: string; ipv6?: string };
  mac: string;
  /** The name of the container's end of the veth pair, until Docker moves it into the container. */
  peerName: string;
  /** The name of the network namespace. */
  sandbox: string;
  /** Undefined if the namespace belongs to no container, as for a step of BuildKit. */
  containerId: string | undefined;
  /** Usually the name of its container. */
  name: string;
  ports: DockerPort[];
  /** The endpoint's `weir.…` options. */
  options: Record<string, string>;
}

export interface BridgeRecords {
  bridges: DockerBridge[];
  /** The endpoints that have joined a network namespace. */
  endpoints: BridgeEndpoint[];
}

/** The parts of each kind of record that weir reads. */
interface Stored {
  bridge: { ID: string; BridgeName: string; Internal: boolean; AddressIPv4?: string; AddressIPv6?: string };
  network: { name: string; generic?: { [DRIVER_OPTIONS]?: object | null } | null };
  endpoint: { name: string; sandbox: string; generic?: object | null };
  sandbox: { Cid: string };
  'bridge-endpoint': {
    id: string;
    nid: string;
    SrcName: string;
    MacAddress: string;
    Addr?: string;
    Addrv6?: string;
    PortMapping: { Proto: number; IP: string; Port: number; HostIP: string; HostPort: number }[] | null;
  };
}

const DRIVER_OPTIONS = 'com.docker.network.generic';
const PREFIX = 'docker/network/v1.0/';
/** Each value begins with a number that changes when it is written. */
const VERSION_BYTES = 8;
const CONTAINER_ID = /^[0-9a-f]{64}$/;

/** Docker writes a missing address as "<nil>". */
function isPrefix(text: string | undefined): text is string {
  return text?.includes('/') === true;
}

function toAddresses({ Addr, Addrv6 }: Stored['bridge-endpoint']): BridgeEndpoint['addresses'] {
  return {
    ...(isPrefix(Addr) && { ipv4: Addr.split('/')[0]! }),
    ...(isPrefix(Addrv6) && { ipv6: Addrv6.split('/')[0]! }),
  };
}

function ownOptions(all: object | null | undefined): Record<string, string> {
  return Object.fromEntries(Object.entries(all ?? {}).filter(([name]) => isOwnOption(name)));
}

function toPorts({ PortMapping }: Stored['bridge-endpoint']): DockerPort[] {
  return (PortMapping ?? [])
    .filter(({ HostPort }) => HostPort !== 0)
    .map(({ Proto, HostIP, HostPort, IP, Port }) => ({
      protocol: Proto,
      hostAddress: HostIP,
      hostPort: HostPort,
      address: IP,
      port: Port,
    }));
}

/** Reads one dockerd's database. It parses a record only once, because a container's start changes only a few of them. */
export class BridgeDatabase {
  readonly path: string;
  #values = new Map<string, Buffer>();
  readonly #parsed = new Map<string, { version: bigint; record: unknown }>();

  /** `folder` is Docker's data folder. */
  constructor(folder: string) {
    this.path = join(folder, DATABASE);
  }

  /** Throws if the database cannot be read. */
  read(): BridgeRecords {
    this.#values = readBucket(this.path, 'libnetwork');
    for (const key of this.#parsed.keys()) if (!this.#values.has(key)) this.#parsed.delete(key);
    const bridges = this.#all('bridge').map((stored) => ({
      id: stored.ID,
      name: this.#get('network', stored.ID)?.name ?? '',
      device: stored.BridgeName,
      internal: stored.Internal,
      prefixes: [stored.AddressIPv4, stored.AddressIPv6].filter(isPrefix),
      options: ownOptions(this.#get('network', stored.ID)?.generic?.[DRIVER_OPTIONS]),
    }));
    const byId = new Map(bridges.map((bridge) => [bridge.id, bridge]));
    const endpoints = this.#all('bridge-endpoint').flatMap(
      (stored) => this.#toEndpoint(stored, byId.get(stored.nid)) ?? [],
    );
    return { bridges, endpoints };
  }

  #toEndpoint(
    stored: Stored['bridge-endpoint'],
    bridge: DockerBridge | undefined,
  ): BridgeEndpoint | undefined {
    const endpoint = this.#get('endpoint', `${stored.nid}/${stored.id}`);
    const sandbox = endpoint && this.#get('sandbox', endpoint.sandbox);
    if (!bridge?.name || endpoint === undefined || sandbox === undefined) return undefined;
    return {
      id: stored.id,
      bridge,
      addresses: toAddresses(stored),
      mac: stored.MacAddress,
      peerName: stored.SrcName,
      sandbox: endpoint.sandbox.slice(0, 12),
      containerId: CONTAINER_ID.test(sandbox.Cid) ? sandbox.Cid : undefined,
      name: endpoint.name,
      ports: toPorts(stored),
      options: ownOptions(endpoint.generic),
    };
  }

  #all<Kind extends keyof Stored>(kind: Kind): Stored[Kind][] {
    const prefix = `${PREFIX}${kind}/`;
    const keys = [...this.#values.keys()].filter((key) => key.startsWith(prefix));
    return keys
      .map((key) => this.#parse(key) as Stored[Kind] | undefined)
      .filter((each) => each !== undefined);
  }

  #get<Kind extends keyof Stored>(kind: Kind, id: string): Stored[Kind] | undefined {
    return this.#parse(`${PREFIX}${kind}/${id}/`) as Stored[Kind] | undefined;
  }

  /** Older versions of Docker also store an empty record for each folder of keys. */
  #parse(key: string): unknown {
    const value = this.#values.get(key);
    if (value === undefined || value.length <= VERSION_BYTES) return undefined;
    const version = value.readBigUInt64LE();
    if (this.#parsed.get(key)?.version !== version)
      this.#parsed.set(key, { version, record: JSON.parse(value.toString('utf8', VERSION_BYTES)) });
    return this.#parsed.get(key)?.record;
  }
}
