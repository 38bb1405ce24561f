/** Encrypts the packets between this host and the others as the cluster's setting says. */
import { describeError, KeyedLock } from '../../../base/core/index.ts';
import type { Subsystem, Task } from '../../../base/core/index.ts';
import type { Datapath } from '../../../network/datapath/index.ts';
import { Netlink } from '../../../base/kernel/index.ts';
import type { SpanOptions } from '../options.ts';
import { AwaitedHosts } from './awaited.ts';
import { Devices } from './devices.ts';
import { keepKeys, loadKey } from './keys.ts';
import type { OwnKey } from './keys.ts';
import { advanced, encryptionMode } from './setting.ts';
import type { Setting } from './setting.ts';
import { SharedSetting } from './shared-setting.ts';
import { requireWireguard } from './wireguard.ts';

export interface EncryptionOptions extends Pick<
  SpanOptions,
  'cluster' | 'store' | 'datapath' | 'supervisor' | 'log'
> {
  /** For the private keys. */
  folder: string;
  /** Whether a host has stopped to answer probes. */
  isDown: (host: string) => boolean;
}

const CHECK_MS = 1_000;
/** Interval while handshakes are expected. */
const SOON_MS = 200;
const IDLE_MS = 5_000;

export class Encryption implements Subsystem {
  readonly setting: SharedSetting;
  readonly #options: EncryptionOptions;
  readonly #netlink = Netlink.open();
  readonly #devices: Devices;
  readonly #awaited: AwaitedHosts;
  readonly #checks = new KeyedLock();
  #tasks: Task[] = [];
  #keys: OwnKey[] = [];

  constructor(options: EncryptionOptions) {
    this.#options = options;
    this.setting = new SharedSetting({ shared: options.cluster.store, local: options.store });
    this.#devices = new Devices(this.#netlink, options.datapath.object);
    this.#awaited = new AwaitedHosts(options.datapath.hosts, options.isDown);
  }

  /** Call it before the other hosts are restored, or their packets would be sent in the clear meanwhile. */
  async restore(): Promise<void> {
    await this.setting.restore();
    await this.#apply();
  }

  serve(): void {
    const { supervisor, datapath } = this.#options;
    const every = { everyMs: CHECK_MS, maxRetryMs: CHECK_MS };
    const apply = supervisor.start({
      ...every,
      name: 'encrypt packets to other hosts',
      isVital: true,
      run: () => this.#apply(),
    });
    const advance = supervisor.start({ ...every, name: 'change the encryption', run: () => this.#advance() });
    this.#tasks = [apply, advance];
    for (const event of [this.setting.onChange, datapath.hosts.onChange, datapath.onLinkChange])
      event.add(() => apply.wake());
    datapath.hosts.onChange.add(() => advance.wake());
    this.setting.open();
  }

  /** Devices and keys stay in use. */
  async close(): Promise<void> {
    this.setting.close();
    await Promise.all(this.#tasks.map((task) => task.stop()));
    await this.#checks.run('', async () => this.#netlink.close());
  }

  /** Rejects with the reason if this host cannot use WireGuard. */
  check(): Promise<void> {
    return this.#checks.run('', () => requireWireguard(this.#netlink));
  }

  /** Puts the setting into force, and publishes the result. Returns the delay of the next run. */
  async #apply(): Promise<number> {
    const { datapath } = this.#options;
    const setting = this.setting.current;
    if (setting === undefined) {
      datapath.hosts.encrypt({ mode: 'required', devices: [] });
      return IDLE_MS;
    }
    const errors = await this.#setUp(setting);
    const devices = this.#keys.flatMap((key) => this.#devices.find(key) ?? []);
    datapath.hosts.encrypt({ mode: encryptionMode(setting), devices });
    datapath.updateNetworks(); // the host's routes have the MTU
    await this.#devices.keep(setting.generations);
    keepKeys(this.#options.folder, setting.generations);
    this.#awaited.update(setting, devices);
    this.#publish(setting, errors[0]);
    if (errors.length > 0) return CHECK_MS;
    return this.#awaited.isRecent ? SOON_MS : IDLE_MS;
  }

  /** Returns what has failed. Packets are dropped then, if the setting requires encryption. */
  async #setUp(setting: Setting): Promise<string[]> {
    const { datapath, folder } = this.#options;
    const errors: string[] = [];
    const note = (error: unknown): void => void errors.push(describeError(error));
    await this.setting.keepCopy(setting).catch(note);
    const keys: OwnKey[] = [];
    for (const generation of setting.generations)
      try {
        const key = await loadKey(folder, generation);
        keys.push(key);
        await this.#devices.setUp(key, datapath.hosts.facts && datapath.hosts.keys);
      } catch (error) {
        note(error);
      }
    this.#keys = keys;
    return errors;
  }

  #publish({ step, generations: [generation] }: Setting, error: string | undefined): void {
    const { datapath, log } = this.#options;
    const problem = error ?? this.#awaited.problem;
    if (problem !== undefined && problem !== datapath.hosts.ownEncryption?.problem)
      log.warn('encryption has a problem on this host', { problem });
    const implementation = generation === undefined ? undefined : this.#devices.implementation(generation);
    datapath.hosts.ownEncryption = {
      keys: this.#keys.map(({ file: _file, ...key }) => key),
      ...(error === undefined && this.#awaited.isEmpty && { completed: step }),
      ...(implementation && { implementation }),
      ...(problem !== undefined && { problem }),
    };
  }

  async #advance(): Promise<void> {
    const { facts = new Map(), ownEncryption } = this.#options.datapath.hosts;
    await this.setting.repair();
    const setting = this.setting.current;
    if (setting === undefined || advanced(setting) === undefined) return;
    const all = [ownEncryption, ...[...facts.values()].map(({ encryption }) => encryption)];
    if (all.every((host) => host?.completed === setting.step)) await this.setting.advance();
  }
}

/** Removes the devices and keys of a former cluster. */
export async function removeEncryption({ object }: Datapath, folder: string): Promise<void> {
  const netlink = Netlink.open();
  try {
    await new Devices(netlink, object).keep([]);
    keepKeys(folder, []);
  } finally {
    netlink.close();
  }
}
