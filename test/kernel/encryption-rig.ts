/** The encryption of one host, with real WireGuard devices. It has no datapath, and its tasks run when a test says so. */
import { execFileSync } from 'node:child_process';
import { join } from 'node:path';
import type { TestContext } from 'node:test';
import { setImmediate } from 'node:timers/promises';
import { temporaryFolder } from '../../base/core/folder.test-support.ts';
import { Listeners, monotonicClock, silentLog, type Supervisor } from '../../base/core/index.ts';
import { sketchOf } from '../../base/core/sketch.test-support.ts';
import { eventually } from '../../base/core/wait.test-support.ts';
import { Netlink } from '../../base/kernel/index.ts';
import { openEmbeddedStore, type Store } from '../../base/kvstore/index.ts';
import { memoryStore } from '../../base/kvstore/memory-store.test-support.ts';
import type { Cluster } from '../../cluster/index.ts';
import { Encryption, keyIn, openDevice, setKey, setPeers } from '../../features/multi-host/index.ts';
import type {
  Datapath,
  EncryptionState,
  HostEncryption,
  HostFacts,
  PeerKey,
} from '../../network/datapath/index.ts';
// past the index: no other part looks for the process of a device
import { findWireguardProcess } from '../../features/multi-host/encryption/wireguard-process.ts';
import { enterOwnNamespace } from '../packets/own-namespace.ts';

type TaskOptions = Parameters<Supervisor['start']>[0];

/** The device that stands for another host. */
const FAR = { name: 'far', port: 9000 };

/** Like `enterOwnNamespace`. The control sockets of wireguard-go are files in /run, so that is private too. */
export function enterWireguardNamespace(): Netlink {
  enterOwnNamespace('--net --mount');
  execFileSync('mount', ['-t', 'tmpfs', 'run', '/run']);
  const netlink = Netlink.open();
  netlink.setLinkUp(netlink.link('lo')!.index);
  return netlink;
}

export function wireguardNames(netlink: Netlink): string[] {
  const devices = netlink.links().filter(({ kind }) => kind === 'tun' || kind === 'wireguard');
  return devices.map(({ name }) => name).toSorted();
}

/** Deletes a device, and waits until its wireguard-go has released the port and the control socket. */
export async function deleteDevice(netlink: Netlink, name: string): Promise<void> {
  const link = netlink.link(name);
  if (link !== undefined) await netlink.deleteLink(link.index);
  await eventually(() => {
    if (findWireguardProcess(name) !== undefined) throw new Error(`wireguard-go ${name} still runs`);
  });
}

export class EncryptedHost {
  readonly folder = temporaryFolder();
  readonly keyFolder = join(this.folder, 'keys');
  readonly local = memoryStore();
  /** The index of each device that has the program, by name. */
  readonly programs = new Map<string, number>();
  readonly onLinkChange = new Listeners();
  readonly hosts = {
    facts: new Map() as Map<string, HostFacts> | undefined,
    keys: [] as PeerKey[],
    ownEncryption: undefined as HostEncryption | undefined,
    onChange: new Listeners(),
    encrypt: (state: EncryptionState) => void (this.state = state),
  };
  readonly datapath = sketchOf<Datapath>({
    hosts: this.hosts,
    onLinkChange: this.onLinkChange,
    updateNetworks: () => void (this.modeOfRoutes = this.state?.mode),
    object: {
      attach: async (_program, { name, ifindex }) => {
        if (this.attachError !== undefined) throw this.attachError;
        this.programs.set(name, ifindex);
      },
      hasProgram: ({ name, ifindex }) => this.programs.get(name) === ifindex,
      forget: (name) => void this.programs.delete(name),
    },
  });
  /** The tasks that run, and whether they were woken. The first one applies the setting. */
  readonly tasks = new Map<TaskOptions, boolean>();
  shared!: Store;
  encryption!: Encryption;
  /** What the datapath was given last, and the mode for which the routes of the host were written. */
  state: EncryptionState | undefined;
  modeOfRoutes: string | undefined;
  /** Time until the setting would be applied again. */
  delayMs: number | void = undefined;
  attachError: Error | undefined;
  /** Of the monotonic clock. */
  now = 1_000_000;
  readonly #netlink: Netlink;

  private constructor(netlink: Netlink) {
    this.#netlink = netlink;
  }

  /** Starts a host that is alone in its cluster. */
  static async start(context: TestContext, netlink: Netlink): Promise<EncryptedHost> {
    const host = new EncryptedHost(netlink);
    context.mock.method(monotonicClock, 'now', () => host.now);
    host.shared = await openEmbeddedStore({ file: join(host.folder, 'shared.json'), log: silentLog });
    context.after(async () => {
      for (const name of new Set([...wireguardNames(netlink), 'weir-wg0', 'weir-wg1']))
        await deleteDevice(netlink, name);
      await host.encryption.close();
      await host.shared.close();
    });
    await host.restore();
    host.encryption.serve();
    await host.poll();
    return host;
  }

  /** Creates the subsystem, as a start of the agent does. */
  async restore(store = this.shared): Promise<void> {
    const start = (task: TaskOptions) => {
      this.tasks.set(task, false);
      const wake = (): void => void (this.tasks.has(task) && this.tasks.set(task, true));
      return { wake, stop: async () => void this.tasks.delete(task) };
    };
    this.encryption = new Encryption({
      ...{ cluster: sketchOf<Cluster>({ store }), store: this.local, datapath: this.datapath },
      ...{ supervisor: sketchOf<Supervisor>({ start }), log: silentLog, folder: this.keyFolder },
      isDown: () => false,
    });
    await this.encryption.restore();
  }

  /** Runs the tasks that events have woken, until there are none. */
  async settle(): Promise<void> {
    await setImmediate();
    const [task] = [...this.tasks].find(([, isWoken]) => isWoken) ?? [];
    if (task === undefined) return;
    this.tasks.set(task, false);
    const delayMs = await task.run(new AbortController().signal, () => {});
    if (task.isVital === true) this.delayMs = delayMs;
    await this.settle();
  }

  /** Runs all tasks, as their timers would. */
  async poll(): Promise<void> {
    for (const task of this.tasks.keys()) this.tasks.set(task, true);
    await this.settle();
  }

  async turnOn(): Promise<void> {
    await this.encryption.setting.change('on');
    await this.poll();
  }

  /** Replaces the other hosts. Each has one key. */
  async setOthers(keys: PeerKey[], completed?: number): Promise<void> {
    const facts = keys.map(({ host, address }): [string, HostFacts] => [
      host,
      { address, routing: 'vxlan', links: [], encryption: { keys: [], completed } },
    ]);
    Object.assign(this.hosts, { facts: new Map(facts), keys });
    this.hosts.onChange.emit();
    await this.settle();
  }

  /** Returns the key of another host. */
  async keyOf(host: string, address: string, generation = 1): Promise<PeerKey> {
    const { publicKey } = await keyIn(join(this.folder, host));
    return { host, address, generation, publicKey };
  }

  /** Lets another host make a handshake with the first device, and waits until this one has noticed it. */
  async shakeHands({ host, publicKey }: PeerKey): Promise<void> {
    await openDevice(this.#netlink, { attach: async () => {} }, FAR.name);
    await setKey(FAR.name, { file: join(this.folder, host), port: FAR.port });
    const peer = { endpoint: '127.0.0.1:8474', allowedIps: ['192.0.2.0/24'] };
    await setPeers(FAR.name, new Map([[this.hosts.ownEncryption!.keys[0]!.publicKey, peer]]), new Map());
    await eventually(() => {
      const times = execFileSync('wg', ['show', 'weir-wg1', 'latest-handshakes'], { encoding: 'utf8' });
      if (times.includes(`${publicKey}\t0\n`)) throw new Error('no handshake yet');
    });
    await this.poll();
  }
}
