/** Test doubles for everything that endpoints depend on. They record calls, and tests can make them fail. */
import { prefixAround, silentLog, UserError } from '../../base/core/index.ts';
import type {
  Attachment,
  EndpointSpec,
  Owner,
  PortRequest,
  PublishedPort,
  SandboxRoutesBy,
} from '../datapath/index.ts';
import type {
  Container,
  EndpointDatapath,
  EndpointFacts,
  IdentitySource,
  Member,
  Membership,
  Records,
  SandboxRouting,
} from './contract.ts';
import { Endpoints } from './endpoints.ts';
import type { EndpointsOptions } from './options.ts';
import { Networks } from './networks.ts';
import type { EndpointAddresses, NetworkOptions } from './requests.ts';

/** Records that can be passed to a new fake host, as a store that survives a restart of the agent. */
export class FakeRecords implements Records {
  readonly kept = new Map<string, unknown>();
  failing = false;
  writes = 0;

  async put(key: string, value: unknown): Promise<void> {
    await Promise.resolve();
    if (this.failing) throw new Error('disk full');
    this.writes++;
    this.kept.set(key, structuredClone(value));
  }

  async delete(key: string): Promise<void> {
    await Promise.resolve();
    this.kept.delete(key);
  }

  list(prefix: string): Promise<{ key: string; value: unknown }[]> {
    const found = [...this.kept].filter(([key]) => key.startsWith(prefix));
    return Promise.resolve(structuredClone(found.map(([key, value]) => ({ key, value }))));
  }
}

type Step = 'create' | 'activate' | 'remove' | 'publish' | 'restore' | 'unpublish';

export class FakeDatapath implements EndpointDatapath {
  readonly specs = new Map<string, EndpointSpec>();
  readonly owners = new Map<string, Owner>();
  /** All calls, such as "create KEY", "activate KEY IDENTITY" and "remove KEY". */
  readonly calls: string[] = [];
  failing: 'create' | 'activate' | 'remove' | 'publish' | undefined;
  readonly ports = new Map<string, PublishedPort[]>();
  #next = 1;

  async createEndpoint(spec: EndpointSpec): Promise<Attachment> {
    await this.#step('create', spec.key);
    this.specs.set(spec.key, spec);
    const endpointId = spec.endpointId ?? this.#next++;
    return { endpointId, hostInterface: `weir${endpointId}`, containerInterface: `wc${endpointId}` };
  }

  async activateEndpoint(key: string, owner: Owner): Promise<void> {
    await this.#step('activate', `${key} ${owner.identity}`);
    if (!this.specs.has(key)) throw new Error(`activate ${key}, which does not exist`);
    this.owners.set(key, owner);
  }

  async removeEndpoint(key: string): Promise<void> {
    await this.#step('remove', key);
    this.specs.delete(key);
    this.owners.delete(key);
    this.ports.delete(key);
  }

  /** Publishes each port with the requested number, or from 32768 if it is 0. */
  async publishPorts(key: string, requests: PortRequest[]): Promise<PublishedPort[]> {
    await this.#step('publish', `${key} ${requests.map(({ hostPort }) => hostPort).join()}`);
    const address = this.specs.get(key)?.ipv4 ?? '';
    const ports = requests.map(({ protocol, port, hostAddress, hostPort }, at) => ({
      id: at + 1,
      protocol,
      hostAddress: hostAddress || '0.0.0.0',
      hostPort: hostPort || 32768 + at,
      address,
      port,
    }));
    this.ports.set(key, ports);
    return ports;
  }

  async restorePorts(key: string, ports: PublishedPort[]): Promise<void> {
    if (ports.length > 0)
      await this.#step('restore', `${key} ${ports.map(({ hostPort }) => hostPort).join()}`);
    this.ports.set(key, ports);
  }

  async unpublishPorts(key: string): Promise<void> {
    await this.#step('unpublish', key);
    this.ports.delete(key);
  }

  async #step(what: Step, about: string): Promise<void> {
    await new Promise((resolve) => setImmediate(resolve));
    if (this.failing === what) throw new Error(`${what} fails`);
    this.calls.push(`${what} ${about}`);
  }
}

/** Allocates numbers from 256, one per label set. */
export class FakeIdentities implements IdentitySource {
  readonly numbers = new Map<string, number>();
  readonly held = new Map<string, number>();

  acquire(labels: string[], holder: string): Promise<{ id: number; labels: string[] }> {
    const set = [...labels].sort().join(' ');
    const id = this.numbers.get(set) ?? 256 + this.numbers.size;
    this.numbers.set(set, id);
    this.held.set(holder, id);
    return Promise.resolve({ id, labels });
  }

  release(holder: string): Promise<void> {
    this.held.delete(holder);
    return Promise.resolve();
  }
}

/** Routes of running containers in the format of `ip route`: "10.210.2.0/24 dev 10.210.1.5". */
export class FakeRouting implements SandboxRouting {
  readonly routes = new Map<string, string>();
  /** Gateways by the address from which replies leave through them. */
  readonly replies = new Map<string, string>();

  set(_sandbox: string, wanted: readonly SandboxRoutesBy[]): boolean {
    for (const { address, gateway, destinations } of wanted)
      for (const destination of destinations) this.add(destination, address, gateway);
    for (const { address, gateway, destinations } of wanted)
      for (const [destination, route] of this.routes) {
        const isBy = gateway !== undefined && route.endsWith(`via ${gateway} dev ${address}`);
        if (isBy && !destinations.includes(destination)) this.routes.delete(destination);
      }
    return true;
  }

  useLocalMtu(): void {}

  setMeshRoutes(): void {}

  setReplyRoutes(_sandbox: string, places: readonly { address: string; gateway: string }[]): void {
    for (const { address, gateway } of places) this.replies.set(address, gateway);
  }

  /** Adds the static routes of a Join response, as dockerd does. */
  program(
    address: string,
    { StaticRoutes }: { StaticRoutes: { Destination: string; NextHop: string }[] },
  ): void {
    for (const { Destination, NextHop } of StaticRoutes) {
      if (this.routes.has(Destination)) throw new Error(`route to ${Destination}: file exists`);
      this.add(Destination, address, NextHop || undefined);
    }
  }

  /** Removes the routes of an interface, as the kernel does when the interface is deleted. */
  unplug(address: string): void {
    for (const [destination, route] of this.routes)
      if (route.endsWith(` dev ${address}`)) this.routes.delete(destination);
  }

  list(): string[] {
    return [...this.routes.values()].sort();
  }

  add(destination: string, address: string, gateway?: string): void {
    const by = gateway === undefined ? '' : ` via ${gateway}`;
    this.routes.set(destination, `${destination}${by} dev ${address}`);
  }
}

/** A runtime that knows the endpoints that the test adds. While `isSilent`, requests fail as after a timeout. */
export class FakeRuntime {
  readonly facts = new Map<string, EndpointFacts>();
  /** The aliases by "CONTAINER-ID NETWORK". */
  readonly aliases = new Map<string, string[]>();
  isSilent = false;
  requests = 0;

  aliasesOf(containerId: string, { name }: { name: string }): string[] | undefined {
    return this.aliases.get(`${containerId} ${name}`);
  }

  containerIn(): Promise<undefined> {
    return Promise.resolve(undefined);
  }

  identify(_networkId: string, endpointId: string): Promise<EndpointFacts> {
    this.requests++;
    const facts = this.isSilent ? undefined : this.facts.get(endpointId);
    return facts === undefined ? Promise.reject(new Error('no answer')) : Promise.resolve(facts);
  }

  /** Adds an endpoint of the container `name`. */
  addEndpoint(
    endpointId: string,
    networkName: string,
    name: string,
    labels: Record<string, string> = {},
  ): void {
    this.facts.set(endpointId, {
      networkName,
      container: { id: `id-of-${name}`, name, labels, networks: [networkName] },
    });
  }

  /** Adds further networks to the container of an endpoint. */
  addNetworks(endpointId: string, ...networks: string[]): void {
    this.facts.get(endpointId)?.container.networks.push(...networks);
  }
}

export interface FakeHost {
  now: () => number;
  records: FakeRecords;
  datapath: FakeDatapath;
  identities: FakeIdentities;
  runtime: FakeRuntime;
  routing: FakeRouting;
  networks: Networks;
  endpoints: Endpoints;
  /** "ADDRESS NAME" of each reported owner. */
  addressOwners: string[];
  /** Advances the clock. */
  pass(ms: number): void;
  /** Creates a network. */
  network(
    id: string,
    options?: Partial<NetworkOptions>,
    flags?: { internal?: boolean; gateway?: string; pool?: string; pool6?: string },
  ): Promise<void>;
  /** Starts a container, as dockerd does: CreateEndpoint, then Join. */
  run(
    key: string,
    networkId: string,
    address: string | EndpointAddresses,
    sandbox: string,
  ): ReturnType<Endpoints['join']>;
}

/** `more` replaces options of the endpoints. */
export function fakeHost(
  records = new FakeRecords(),
  membership?: Membership,
  more: Partial<EndpointsOptions> = {},
): FakeHost {
  const [datapath, identities, runtime] = [new FakeDatapath(), new FakeIdentities(), new FakeRuntime()];
  let time = 1_000_000;
  const now = (): number => time;
  const networks = new Networks({ records, now });
  const identityLabels = (labels: Record<string, string>): string[] =>
    Object.entries(labels).map(([key, value]) => `container:${key}=${value}`);
  const routing = new FakeRouting();
  const common = {
    ...{ records, networks, datapath, identities, runtime, routing, now },
    ...(membership && { membership }),
  };
  const addressOwners: string[] = [];
  const onOwner = (address: string, { name }: { name: string }): void =>
    void addressOwners.push(`${address} ${name}`);
  const endpoints = new Endpoints({
    ...common,
    onOwner,
    filter: { identityLabels },
    log: silentLog,
    ...more,
  });
  return {
    ...common,
    endpoints,
    addressOwners,
    pass: (ms) => (time += ms),
    async network(id, options = {}, flags = {}) {
      const { internal = false, pool = '10.210.0.0/24', pool6 } = flags;
      const first = (subnet: string): string => subnet.replace(/0?\/\d+$/, '1');
      await networks.create({
        id,
        internal,
        options: { isolation: 'network', ports: 'publish', ...options },
        pools: pool6 === undefined ? [pool] : [pool, pool6],
        gateways: { ipv4: flags.gateway ?? first(pool), ...(pool6 !== undefined && { ipv6: first(pool6) }) },
      });
    },
    async run(key, networkId, address, sandbox) {
      const addresses =
        typeof address === 'string' ? { ipv4: address, onLink: prefixAround(address, 24).text } : address;
      await endpoints.create({ networkId, endpointId: key, addresses });
      return endpoints.join({ networkId, endpointId: key, sandbox });
    },
  };
}

/** Returns a host with the networks app and db and a container `web` with an endpoint on each: web-app and web-db. */
export async function appHost(
  flags: { internal?: boolean } = {},
  membership?: Membership,
  more?: Partial<EndpointsOptions>,
): Promise<FakeHost> {
  const host = fakeHost(new FakeRecords(), membership, more);
  await host.network('n-app');
  await host.network('n-db', {}, flags);
  await host.endpoints.setNetworkName('n-app', 'app');
  await host.endpoints.setNetworkName('n-db', 'db');
  host.runtime.addEndpoint('web-app', 'app', 'web', { id: 'web' });
  host.runtime.addEndpoint('web-db', 'db', 'web', { id: 'web' });
  return host;
}

/** Returns a container without labels, unless `change` has some. */
export function containerOf(name: string, change: Partial<Container> = {}): Container {
  return { id: `id-of-${name}`, name, labels: {}, networks: [], ...change };
}

/** Returns a member of the network `n`. */
export function memberOf(change: Partial<Member>): Member {
  const ids = { key: 'e', networkId: 'n', containerId: 'c', containerName: 'api' };
  return { ...ids, labels: {}, addresses: ['10.210.0.2'], ...change };
}

/** Records the members of networks, and refuses containers with the label `wrong`. */
export class FakeMembership implements Membership {
  readonly members = new Map<string, Member>();

  async join(member: Member): Promise<void> {
    if (member.labels['wrong'] !== undefined) throw new UserError('SERVICE_INVALID', 'wrong label');
    this.members.set(member.key, member);
  }

  async leave(key: string): Promise<void> {
    this.members.delete(key);
  }
}

/** Returns a host that has restored its state from the records of another one. */
export async function restarted({ records }: FakeHost, membership?: Membership): Promise<FakeHost> {
  const host = fakeHost(records, membership);
  await host.networks.load();
  await host.endpoints.restore();
  return host;
}

/** Connects the container `web` to Docker's bridge `bNUMBER`, as the endpoint `web-bNUMBER`. */
export async function joinBridge(
  { networks, endpoints }: FakeHost,
  number: number,
): ReturnType<Endpoints['join']> {
  const ids = { networkId: `b${number}`, endpointId: `web-b${number}` };
  const port = { name: `veth${number}`, ifindex: 100 + number, gatewayMac: '02:00:00:00:00:01', mtu: 1500 };
  await networks.addBridge({ id: ids.networkId, name: ids.networkId, internal: false, pools: [] });
  await endpoints.create({ ...ids, addresses: { ipv4: `172.18.${number}.2` }, port });
  return endpoints.join({ ...ids, sandbox: '/ns/web', container: containerOf('web') });
}
