/** Block lists on a simulated host: real files, but no kernel, and a clock that the test moves. */
import { mkdirSync, rmSync } from 'node:fs';
import { syncBuiltinESMExports } from 'node:module';
import os from 'node:os';
import { join } from 'node:path';
import type { TestContext } from 'node:test';
import { temporaryFolder } from '../../base/core/folder.test-support.ts';
import { PromptRepairs, silentLog, Supervisor, type Task } from '../../base/core/index.ts';
import type { InterfaceAddress, Link, SshConnection } from '../../base/kernel/index.ts';
import type { Frontend, HostView } from '../../network/datapath/index.ts';
import { BlockLists } from './block-lists.ts';
import { bootSeconds } from './boot-time.ts';
import { Dropper, type Surroundings } from './dropper/dropper.ts';
import type { Groups } from './dropper/entry-map.ts';
import { Entries, uniteEntries } from './entries.ts';
import { Exemptions, type Needs } from './exemptions.ts';
import type { ListSource } from './parse/list.ts';
import { type Prefix, prefixText, tryPrefix } from './prefix.ts';
import { StoredLists } from './stored-lists.ts';

export const prefixOf = (text: string): Prefix => tryPrefix(text)!;
export const entriesOf = (...texts: string[]): Entries => Entries.of(texts.map(prefixOf));
export const textsOf = (entries: Entries): string[] => Array.from(entries, ([prefix]) => prefixText(prefix));

export function file(...lines: string[]): ListSource {
  return { name: 'list.txt', chunks: [Buffer.from(lines.join('\n'))] };
}

export const ETH0: Link = {
  ...{ index: 2, name: 'eth0', mac: '', mtu: 1500 },
  ...{ framed: true, up: true, carrier: true, loopback: false },
};

type Route = HostView['routes'][number];

export function route(destination: string, fields: Partial<Route> = {}): Route {
  const family = destination.includes(':') ? 6 : 4;
  return {
    family,
    destination,
    table: 254,
    type: 'unicast',
    scope: 'global',
    protocol: 0,
    ifindex: 2,
    ...fields,
  };
}

export function ownAddress(cidr: string, fields: Partial<InterfaceAddress> = {}): InterfaceAddress {
  const [address = '', length] = cidr.split('/');
  const family = cidr.includes(':') ? 6 : 4;
  const flags = { scope: 'global', temporary: false, usable: true } as const;
  return { ifindex: 2, family, address, length: Number(length), ...flags, ...fields };
}

/** The host is in 10.1.0.0/24, with the gateway 10.1.0.254. */
export const VIEW: HostView = {
  links: [ETH0],
  addresses: [ownAddress('10.1.0.1/24')],
  routes: [route('0.0.0.0/0', { gateway: '10.1.0.254' }), route('10.1.0.0/24')],
};

/** The port 443 of the host leads to the port 8443 of a container. */
export const FRONTENDS: Frontend[] = [
  { address: '0.0.0.0', port: 443, protocol: 6, targets: [{ address: '10.210.0.2', port: 8443, weight: 1 }] },
];

/** The real clocks. A test can start several hosts, so each must restore these, and not what it has found. */
const [{ uptime }, { now }] = [os, Date];

/** Stops the time for the test. Both fields are seconds, and the test may change them. */
export function stopClock(context: TestContext): { uptime: number; bootedAt: number } {
  const clock = { uptime: 1000, bootedAt: Date.parse('2030-01-01T00:00:00Z') / 1000 - 1000 };
  [os.uptime, Date.now] = [() => clock.uptime, () => (clock.bootedAt + clock.uptime) * 1000];
  syncBuiltinESMExports();
  context.after(() => {
    [os.uptime, Date.now] = [uptime, now];
    // Otherwise the imports of later files would keep the mocked timers.
    context.mock.timers.reset();
    syncBuiltinESMExports();
  });
  return clock;
}

type TaskOptions = Parameters<Supervisor['start']>[0];

/** Runs the tasks that are due only when the test asks for it. */
class ManualSupervisor extends Supervisor {
  /** The time of the next run, by task. */
  readonly waiting = new Map<TaskOptions, number>();

  override start(options: TaskOptions): Task {
    this.waiting.set(options, bootSeconds() + (options.afterMs ?? 0) / 1000);
    return {
      wake: () => void (this.waiting.has(options) && this.waiting.set(options, 0)),
      stop: async () => void this.waiting.delete(options),
    };
  }

  async runDue(): Promise<void> {
    for (const [task, at] of this.waiting) {
      if (at > bootSeconds()) continue;
      this.waiting.set(task, Infinity);
      const run = async (): Promise<number | void> => task.run(new AbortController().signal, () => {});
      const delayMs = (await run().catch(() => 100)) ?? task.everyMs ?? Infinity;
      if (this.waiting.get(task) === Infinity) this.waiting.set(task, bootSeconds() + delayMs / 1000);
    }
  }
}

/** Keeps in memory what the programs would have. The addresses of 172.17.0.0/16 are behind docker0. */
class SimulatedDropper extends Dropper {
  entries = Entries.NONE;
  isBroken = false;
  isDetached = false;
  isClosed = false;
  drivers: Dropper['xdp'];

  override get isActive(): boolean {
    return this.drivers !== undefined || this.entries.size > 0;
  }

  override get devices(): string[] {
    return ['eth0'];
  }

  override get xdp(): Dropper['xdp'] {
    return this.drivers;
  }

  override survey(needs: Needs): Surroundings {
    const cluster = { hosts: new Map(), ranges: [] };
    return { devices: [ETH0], tunnels: [], exemptions: new Exemptions(VIEW, [ETH0], { cluster, needs }) };
  }

  override explainInside(address: string): string | undefined {
    return address.startsWith('172.17.') ? 'is behind docker0' : undefined;
  }

  override inForce(): Entries {
    return this.entries;
  }

  override async enforce(groups: Groups, _scopes: unknown, { exemptions }: Surroundings): Promise<void> {
    if (this.isBroken) throw new Error('no memory');
    [this.entries, this.isDetached] = [exemptions.effective(uniteEntries([...groups.values()])), false];
  }

  override faults(): string[] {
    return this.isDetached ? ['the program is not attached'] : [];
  }

  override close(): void {
    this.isClosed = true;
  }
}

export class Host {
  readonly folder: string;
  readonly clock: ReturnType<typeof stopClock>;
  readonly supervisor = new ManualSupervisor(silentLog);
  readonly dropper = new SimulatedDropper({
    ...{ bpffs: '', tcx: true, xdp: false, uplinks: () => [], frontends: () => FRONTENDS },
    cluster: () => ({ hosts: new Map(), ranges: [] }),
  });
  needs: Omit<Needs, 'exempt'> = { servers: [], networks: [] };
  sessions: SshConnection[] = [];
  stored!: StoredLists;
  #lists: BlockLists | undefined;

  constructor(context: TestContext) {
    [this.folder, this.clock] = [join(temporaryFolder(), 'block'), stopClock(context)];
  }

  /** The entries in the kernel, whatever their scope is. */
  get inForce(): string[] {
    return textsOf(this.dropper.entries);
  }

  /** Starts the lists as the agent does, after it has stopped the former ones. */
  async start({ hasCrowdsec = false } = {}): Promise<BlockLists> {
    await this.#lists?.store.close();
    const { dropper, supervisor } = this;
    this.stored = await StoredLists.open(this.folder);
    this.#lists = new BlockLists({
      ...{ stored: this.stored, dropper, supervisor, repairs: new PromptRepairs(supervisor) },
      ...{ needs: () => this.needs, sessions: () => this.sessions },
    });
    await this.#lists.restore({ hasCrowdsec });
    return this.#lists;
  }

  /** Runs the tasks that are due now, and those that are due after some seconds. */
  async pass(seconds = 0): Promise<void> {
    await this.supervisor.runDue();
    this.clock.uptime += seconds;
    await this.supervisor.runDue();
  }
}

export async function startHost(context: TestContext): Promise<{ host: Host; lists: BlockLists }> {
  const host = new Host(context);
  return { host, lists: await host.start() };
}

/** Makes writes to a file fail, also for root. Returns a function that ends that. */
export function obstruct({ folder }: Host, name: string): () => void {
  rmSync(join(folder, name), { force: true });
  mkdirSync(join(folder, name, 'in the way'), { recursive: true });
  return () => rmSync(join(folder, name), { recursive: true });
}
