/** Test doubles for the datapath, IPAM and the store, and short functions for containers with services. */
import { silentLog, UserError } from '../../base/core/index.ts';
import type {
  BalancedPort,
  Balancer,
  FloatingAddresses,
  Member,
  Names,
  Network,
  Records,
  ServiceName,
} from './contract.ts';
import { ServiceRegistry } from './registry.ts';

export class FakeRecords implements Records {
  readonly kept = new Map<string, unknown>();
  isFull = false;

  async put(key: string, value: unknown): Promise<void> {
    await Promise.resolve();
    if (this.isFull) throw new Error('disk full');
    this.kept.set(key, structuredClone(value));
  }

  async delete(key: string): Promise<void> {
    if (this.isFull) throw new Error('disk full');
    this.kept.delete(key);
  }

  list(prefix: string): Promise<{ key: string; value: unknown }[]> {
    const found = [...this.kept].filter(([key]) => key.startsWith(prefix));
    return Promise.resolve(structuredClone(found.map(([key, value]) => ({ key, value }))));
  }
}

/** Refuses host ports that another service or, in `taken`, a process has. */
export class FakeBalancer implements Balancer {
  readonly ports = new Map<string, BalancedPort>();
  /** Addresses that answer pings to a service, by the key of the service. */
  readonly pings = new Map<string, string[]>();
  readonly taken = new Set<number>();
  /** Keys of the ports that this process has written. Sockets of an earlier one no longer reserve host ports. */
  readonly own = new Set<string>();
  writes = 0;

  set(port: BalancedPort): void {
    if (port.protocol === 'icmp') {
      this.pings.set(
        port.key.replace(':0/icmp', ''),
        port.backends.map(({ address }) => address),
      );
      return;
    }
    const others = [...this.ports.values()].filter(({ key }) => key !== port.key && this.own.has(key));
    const used = others.flatMap(({ protocol, hostPorts }) => (protocol === port.protocol ? hostPorts : []));
    const conflict = port.hostPorts.find((hostPort) => this.taken.has(hostPort) || used.includes(hostPort));
    if (conflict !== undefined)
      throw new UserError('PORT_IN_USE', `port ${conflict}/${port.protocol} is in use by nginx (pid 812)`);
    this.writes++;
    this.own.add(port.key);
    this.ports.set(port.key, structuredClone(port));
  }

  remove(key: string): void {
    this.ports.delete(key);
    this.pings.delete(key.replace(':0/icmp', ''));
  }

  list(): (BalancedPort & { id: number })[] {
    return [...this.ports.values()].map((port, at) => ({ ...port, id: at + 1 }));
  }

  /** Returns "10.0.0.5:80" for each backend of a port such as "app/web:80/tcp". */
  backends(key: string): string[] | undefined {
    return this.ports.get(key)?.backends.map(({ address, port }) => `${address}:${port}`);
  }
}

const NO_RANGES: FloatingAddresses = {
  find: () => undefined,
  check: () => 4,
  assign: () => Promise.resolve(),
  isOfOtherHost: () => false,
};

export interface Host {
  registry: ServiceRegistry;
  records: FakeRecords;
  balancer: FakeBalancer;
  names: readonly ServiceName[];
  networks: Map<string, Network>;
  reserved: Map<string, string>;
  /** Number of addresses that services can have. */
  capacity: number;
  clock: { ms: number; now(): number };
  /** Returns the first address of the service that a port such as "app/web:80/tcp" belongs to. */
  reservedFor(key: string): string | undefined;
  /** Starts a new agent on the same store and datapath. `members` are restored, and `restore` runs, before it opens. */
  restart(members?: readonly Member[], restore?: () => Promise<void>): Promise<void>;
}

/** Returns a host with the networks app (IPv4) and db (both families), whose ids are their names. */
export async function serviceHost(floating = NO_RANGES, written?: Names): Promise<Host> {
  const [records, balancer] = [new FakeRecords(), new FakeBalancer()];
  const networks = new Map<string, Network>([
    ['app', { id: 'app', name: 'app', group: 2, pools: ['10.1.0.0/24'] }],
    ['db', { id: 'db', name: 'db', group: 3, pools: ['10.2.0.0/24', 'fd00:2::/64'] }],
  ]);
  const reserved = new Map<string, string>();
  const clock = { ms: 1, now: () => clock.ms };
  let last = 200;
  const addresses = {
    reserve: (subnet: string, service: string): Promise<string> => {
      if (reserved.size >= host.capacity)
        return Promise.reject(new UserError('POOL_EXHAUSTED', `pool ${subnet} is full`));
      const address = subnet.replace(/0?\/\d+$/, String(last++ % 256));
      reserved.set(address, service);
      return Promise.resolve(address);
    },
    release: (address: string): Promise<void> => Promise.resolve(void reserved.delete(address)),
  };
  const create = (): ServiceRegistry =>
    new ServiceRegistry({
      ...{ records, balancer, addresses, log: silentLog, clock },
      networks: { find: (id) => networks.get(id), list: () => [...networks.values()] },
      floating,
      names: written ?? { set: (names) => (host.names = names) },
    });
  const host: Host = {
    ...{ registry: create(), records, balancer, names: [], networks, reserved, capacity: Infinity, clock },
    reservedFor: (key) => [...reserved].find(([, service]) => key.startsWith(`${service}:`))?.[0],
    async restart(members = [], restore) {
      balancer.own.clear();
      host.registry = create();
      await host.registry.load();
      for (const member of members) await host.registry.join(member);
      await restore?.();
      await host.registry.open();
    },
  };
  await host.restart();
  return host;
}

/** Addresses repeat, so that they stay in the subnet and below those of services after any number of tests. */
let lastAddress = 1;

/** Returns a container on a network. */
export function container(
  name: string,
  labels: Record<string, string> = {},
  change: Partial<Member> = {},
): Member {
  const networkId = change.networkId ?? 'app';
  return {
    ...{ key: `${name}-${networkId}`, networkId, containerId: name, containerName: name, labels },
    addresses: [`10.${networkId === 'app' ? 1 : 2}.0.${(lastAddress++ % 190) + 2}`],
    ...change,
  };
}

/** Joins containers, and reports that they run. */
export async function run({ registry }: Pick<Host, 'registry'>, ...members: Member[]): Promise<void> {
  for (const member of members) {
    await registry.join(member);
    registry.setContainerState(member.containerId, 'healthy');
  }
}
