/** Hosts of one cluster in memory. Each has a real allocator and real claims, and a stand-in for Docker 20.10. */
import { silentLog } from '../../../base/core/index.ts';
import type { Entry, Store } from '../../../base/kvstore/index.ts';
import { memoryStore } from '../../../base/kvstore/memory-store.test-support.ts';
import { Claims, Slices, SubnetClaims } from '../../../cluster/index.ts';
import { Ipam } from '../../../ipam/index.ts';
import { type DockerNetworkSpec, Networks, type NetworkSpecs } from '../../../network/endpoint/index.ts';
import { networkSlices } from '../../../network/index.ts';
import { answerRequests } from './definitions.ts';
import { ClusterNetworks } from './networks.ts';
import { NetworkSubnets, type NetworkSubnetsOptions } from './subnets.ts';

export function specOf(Name: string, Subnet?: string): DockerNetworkSpec {
  const IPAM = { Driver: 'weir', Config: Subnet === undefined ? [] : [{ Subnet }] };
  const flags = { EnableIPv6: false, Internal: false, Attachable: false };
  return { Name, Driver: 'weir', ...flags, IPAM, Options: { 'weir.span': 'cluster' }, Labels: {} };
}

function localStore(): Store {
  const store = memoryStore(new Map<string, Entry>());
  store.apply = async (operations) => {
    for (const each of operations)
      await ('put' in each ? store.put(each.put, each.value) : store.delete(each.delete));
    return 1;
  };
  return store;
}

/** The steps of a creation: Docker requests a pool, calls the driver, and stores the network. */
type Step = 'pool' | 'driver' | 'store';

class FakeDocker implements NetworkSpecs {
  readonly specs = new Map<string, DockerNetworkSpec & { poolId: string }>();
  /** Each runs once, before a step of the next creation, which has passed the check of its name by then. */
  readonly before: Partial<Record<Step, () => Promise<unknown>>> = {};
  /** The most networks that have existed at one time. */
  most = 0;
  readonly #parts: { name: string; ipam: Ipam; networks: Networks };
  #count = 0;

  constructor(parts: { name: string; ipam: Ipam; networks: Networks }) {
    this.#parts = parts;
  }

  async read(id: string): Promise<DockerNetworkSpec> {
    const { poolId: _, ...spec } = this.specs.get(id)!;
    return spec;
  }

  async create(spec: DockerNetworkSpec): Promise<string> {
    const { name, ipam, networks } = this.#parts;
    await this.#pause('pool');
    const id = `${name}-${++this.#count}`;
    const subnet = spec.IPAM.Config[0]?.Subnet ?? '';
    const pool = await ipam.requestPool({ addressSpace: 'local', subnet, range: '', ipv6: false });
    const gateway = await ipam.requestAddress({ poolId: pool.id, address: '', isGateway: true });
    const options = { isolation: 'network', ports: 'publish', isSpanned: true } as const;
    const gateways = { ipv4: gateway.replace(/\/.*/, '') };
    const settings = { pools: [pool.cidr], internal: false, options: spec.Options };
    await this.#pause('driver');
    networks.onRequest.emit(settings);
    await Promise.all(networks.onSpanRequest.emit(settings)).catch(async (error: unknown) => {
      await ipam.releasePool(pool.id);
      throw error;
    });
    await this.#pause('store');
    await networks.create({ id, internal: false, options, pools: [pool.cidr], gateways });
    this.specs.set(id, { ...spec, IPAM: specOf('', pool.cidr).IPAM, poolId: pool.id });
    this.most = Math.max(this.most, this.specs.size);
    await networks.setName(id, spec.Name);
    return id;
  }

  async remove(id: string): Promise<void> {
    await this.#parts.ipam.releasePool(this.specs.get(id)!.poolId);
    await this.#parts.networks.remove(id);
    this.specs.delete(id);
  }

  async overlapping(): Promise<string[]> {
    return [];
  }

  async #pause(step: Step): Promise<void> {
    const run = this.before[step];
    delete this.before[step];
    await run?.();
  }
}

export async function openHost(name: string, shared: Store, cidr = '10.210.0.0/16') {
  const [local, log] = [localStore(), silentLog];
  const others: ReturnType<NetworkSubnetsOptions['nodes']['list']> = [];
  const state = { now: 0, isUsed: false, users: [] as string[], others };
  const clock = { now: () => state.now };
  const claims = new Claims({ local, shared, id: name, name, log });
  const [slices, subnetClaims] = [new Slices(claims, shared), new SubnetClaims(claims, shared, clock)];
  const networks = new Networks({ records: local, now: clock.now });
  const clusters = [{ cidr, subnetLength: 24 }];
  const ipam = await Ipam.open({
    store: local,
    clusters,
    subnetClaims,
    slices: networkSlices(slices, networks),
  });
  const docker = new FakeDocker({ name, ipam, networks });
  const addSubnets = async (id: string, all: readonly string[]): Promise<void> => {
    for (const subnet of all) await networks.extend(id, subnet);
  };
  const nodes = { list: () => state.others };
  const subnets = new NetworkSubnets({ shared, networks, ipam, nodes, endpoints: { addSubnets } });
  const cluster = new ClusterNetworks({
    ...{ shared, local, networks, docker, subnets, log, clock, creations: subnetClaims },
    ...{ usersOf: async () => state.users, isUsedHere: () => state.isUsed, onRemoved: async () => {} },
    ...{ confirm: () => claims.confirm(), claim: async () => [], release: (each) => slices.release(each) },
  });
  answerRequests(networks, cluster, subnets, subnetClaims);
  /** Reads the cluster's networks again, because the store in memory reports no changes, and compares. */
  const compare = (): Promise<void> => cluster.open(() => {}).then(() => cluster.compare());
  const named = (network: string) => [...docker.specs.values()].filter(({ Name }) => Name === network);
  /** Returns the address of a new container. */
  const run = (network: string): Promise<string> =>
    ipam.requestAddress({ poolId: named(network)[0]!.poolId, address: '', isGateway: false });
  return { state, ipam, networks, docker, cluster, subnetClaims, compare, named, run };
}

export function openHosts(count: number, shared: Store, cidr?: string) {
  return Promise.all(Array.from({ length: count }, (_, index) => openHost(`host${index}`, shared, cidr)));
}
