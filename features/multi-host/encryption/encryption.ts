/**
 * Encrypts the packets between this host and the others with WireGuard. Hosts cannot all switch at the same moment, and
 * must not lose packets while they differ. So the cluster's setting passes through phases (`setting.ts`).
 *
 * Each host applies the current phase: it has one key and one WireGuard device for each key generation, and sets the
 * datapath's mode. Then it publishes its public keys and the step that it has completed. Any host that sees that all
 * have completed the step starts the next phase.
 *
 * For example, `weir cluster encryption rotate` changes the generations from [1] to [1, 2]. Each host creates key 2 and
 * a second device, and completes the step when it has a handshake with all others on that device. Then the setting
 * becomes [2], and the hosts delete key 1 and its device.
 */
import { createPrivateKey, createPublicKey, randomBytes } from 'node:crypto';
import { existsSync, mkdirSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import { isIP } from 'node:net';
import { dirname, join } from 'node:path';
import {
  describeError,
  KeyedLock,
  monotonicClock,
  type Subsystem,
  type Task,
  writeDurably,
} from '../../../base/core/index.ts';
import { Netlink } from '../../../base/kernel/index.ts';
import {
  allowedIps,
  type Datapath,
  type HostEncryption,
  type PeerKey,
  WIREGUARD_DEVICES,
  wireguardDevice,
  type WireguardDevice,
} from '../../../network/datapath/index.ts';
import type { MultiHostOptions } from '../options.ts';
import { advanced, encryptionMode, type Setting } from './setting.ts';
import { SharedSetting } from './shared-setting.ts';
import {
  openDevice,
  type Peer,
  readDevice,
  requireWireguard,
  setKey,
  setPeers,
  wireguardEndpoint,
} from './wireguard.ts';

/** Time after which a missing key or handshake is a problem. WireGuard repeats a handshake after five seconds. */
const HANDSHAKE_MS = 7_000;
const MAX_NAMES = 3;
/** Interval for reading a device although nothing has changed. Each read starts a process. */
const REVIEW_MS = 30_000;
const KEY_BYTES = 32;
/** The bytes that precede an X25519 key in PKCS #8 (RFC 8410). */
const PKCS8 = Buffer.from('302e020100300506032b656e04220420', 'hex');

export interface EncryptionOptions extends Pick<
  MultiHostOptions,
  'cluster' | 'store' | 'datapath' | 'supervisor' | 'log'
> {
  /** The folder for the private keys. */
  folder: string;
  /** Whether a host no longer answers probes. */
  isDown: (host: string) => boolean;
}

const CHECK_MS = 1_000;
/** Interval while handshakes are expected. */
const SOON_MS = 200;
const IDLE_MS = 5_000;
/** The interval while encryption is off. It is long, because there is no device that could break. */
const OFF_MS = 60_000;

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

  /**
   * Restores the setting and the devices. Call it before the other hosts are restored, or their packets would be sent
   * in the clear meanwhile.
   */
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
    const advance = supervisor.start({
      ...every,
      name: 'change the encryption',
      inputs: () => [this.setting.current, this.setting.isLost, datapath.hosts.ownEncryption?.completed],
      run: () => this.#advance(),
    });
    this.#tasks = [apply, advance];
    for (const event of [this.setting.onChange, datapath.hosts.onChange, datapath.onLinkChange])
      event.add(() => apply.wake());
    datapath.hosts.onChange.add(() => advance.wake());
    this.setting.open();
  }

  /** Stops the tasks. Devices and keys stay in use. */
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
      // Until the setting is known, packets to other hosts are dropped: encryption is required, but has no device.
      datapath.hosts.encrypt({ mode: 'required', devices: [] });
      return IDLE_MS;
    }
    const errors = await this.#setUp(setting);
    const devices = this.#keys.flatMap((key) => this.#devices.find(key) ?? []);
    datapath.hosts.encrypt({ mode: encryptionMode(setting), devices });
    datapath.updateNetworks(); // The host's routes contain the MTU, which encryption changes.
    await this.#devices.deleteOthers(setting.generations);
    deleteOtherKeys(this.#options.folder, setting.generations);
    this.#awaited.update(setting, devices);
    this.#publish(setting, errors[0]);
    if (errors.length > 0) return CHECK_MS;
    if (this.#awaited.isRecent) return SOON_MS;
    return setting.phase === 'off' ? OFF_MS : IDLE_MS;
  }

  /**
   * Sets up the key and the device of each generation, and returns the errors. After an error, packets are dropped if
   * the setting requires encryption.
   */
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
        // `facts` is undefined until the other hosts are restored. The device then keeps the peers that it has.
        await this.#devices.setUp(key, datapath.hosts.facts && datapath.hosts.keys);
      } catch (error) {
        note(error);
      }
    this.#keys = keys;
    return errors;
  }

  /**
   * Sets this host's encryption state, which hosts.ts publishes. The step counts as completed if there is no error, and
   * no host is awaited.
   */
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

  /**
   * Starts the next phase if all hosts have completed the current one. It first writes the setting again if etcd has lost
   * it.
   */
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
    await new Devices(netlink, object).deleteOthers([]);
    deleteOtherKeys(folder, []);
  } finally {
    netlink.close();
  }
}

/** Finds the hosts to which this one cannot send packets with the newest key. */
export class AwaitedHosts {
  readonly #hosts: Pick<Datapath['hosts'], 'facts' | 'keys'>;
  readonly #isDown: (host: string) => boolean;
  /** The description of the awaited hosts, which is empty if there is none. `#since` is the time of its last change. */
  #text = '';
  #since = 0;
  #isLate = false;

  constructor(hosts: Pick<Datapath['hosts'], 'facts' | 'keys'>, isDown: (host: string) => boolean) {
    this.#hosts = hosts;
    this.#isDown = isDown;
  }

  get isEmpty(): boolean {
    return this.#text === '';
  }

  /** Whether the set of awaited hosts has changed recently, so that a handshake is likely to follow. */
  get isRecent(): boolean {
    return !this.isEmpty && monotonicClock.now() - this.#since < HANDSHAKE_MS;
  }

  /** A description of the awaited hosts, once this host has waited longer than a handshake takes. */
  get problem(): string | undefined {
    return this.#isLate ? this.#text : undefined;
  }

  update(setting: Setting, devices: readonly WireguardDevice[]): void {
    const text = this.#describe(setting, devices);
    if (text !== this.#text) this.#since = monotonicClock.now();
    this.#text = text;
    this.#isLate = !this.isEmpty && (this.#isLate || !this.isRecent);
  }

  #describe({ phase, generations }: Setting, devices: readonly WireguardDevice[]): string {
    const { facts, keys } = this.#hosts;
    const generation = generations.at(-1);
    if (generation === undefined || phase === 'accepting' || phase === 'stopping') return '';
    if (facts === undefined) return 'is starting';
    const connected = devices.find((device) => device.generation === generation)?.connected;
    const newest = keys.filter((key) => key.generation === generation);
    const withKey = new Set(newest.map(({ host }) => host));
    const keyless = [...facts.keys()].filter((host) => !withKey.has(host));
    const silent = newest
      .filter(({ publicKey }) => connected?.has(publicKey) !== true)
      .map(({ host }) => host);
    const advice = `allow UDP port ${wireguardDevice(generation).port} between the hosts`;
    const down = [...keyless, ...silent].filter(this.#isDown);
    const running = (names: string[]): string[] => names.filter((name) => !down.includes(name));
    const reasons = [
      [down, 'waits for', ': no answer to probes, see `weir health`'],
      [running(keyless), 'has no key of', ''],
      [running(silent), 'has no handshake with', `: ${advice}`],
    ] as const;
    return reasons
      .filter(([names]) => names.length > 0)
      .map(([names, before, after]) => `${before} ${joinNames(names)}${after}`)
      .join('; ');
  }
}

function joinNames(names: readonly string[]): string {
  const more = names.length - MAX_NAMES;
  return names.toSorted().slice(0, MAX_NAMES).join(', ') + (more > 0 ? ` and ${more} more` : '');
}

/** The state of a device when `wg` last read it. */
interface Known {
  device: WireguardDevice;
  /** The peers that were last set on the device, as JSON. */
  peers: string;
  readAt: number;
}

/** Keeps this host's WireGuard devices as the setting needs them: one for each generation, with its key and peers. */
export class Devices {
  readonly #netlink: Netlink;
  readonly #object: Pick<Datapath['object'], 'attach' | 'forget' | 'hasProgram'>;
  readonly #known = new Map<string, Known>();

  constructor(netlink: Netlink, object: Pick<Datapath['object'], 'attach' | 'forget' | 'hasProgram'>) {
    this.#netlink = netlink;
    this.#object = object;
  }

  /** Returns the device that has this key, if it was set up and is still up, with its program. */
  find({ generation, publicKey }: OwnKey): WireguardDevice | undefined {
    const { name } = wireguardDevice(generation);
    const [device, link] = [this.#known.get(name)?.device, this.#netlink.link(name)];
    if (device?.publicKey !== publicKey || link?.index !== device.ifindex || !link.up) return undefined;
    return this.#object.hasProgram({ name, ifindex: link.index }, 'ingress') ? device : undefined;
  }

  implementation(generation: number): HostEncryption['implementation'] {
    const link = this.#netlink.link(wireguardDevice(generation).name);
    return link && (link.kind === 'wireguard' ? 'kernel' : 'wireguard-go');
  }

  /** Creates or repairs the device of a key. Without `keys`, it keeps the peers that it has. */
  async setUp(own: OwnKey, keys: readonly PeerKey[] | undefined): Promise<void> {
    const { generation, publicKey, file } = own;
    const { name, port } = wireguardDevice(generation);
    const wanted = keys && wantedPeers(keys, generation);
    const peers = JSON.stringify(wanted && [...wanted]) ?? '';
    const found = this.find(own);
    if (found !== undefined && this.#isCurrent(name, peers, wanted?.size)) return;
    const ifindex = found?.ifindex ?? (await openDevice(this.#netlink, this.#object, name));
    const present = await readDevice(name);
    const hasKey = present.publicKey === publicKey;
    if (!hasKey || present.port !== port) await setKey(name, { file, port });
    if (wanted !== undefined) await setPeers(name, wanted, present.peers);
    const connected = [...present.peers].filter(
      ([key, { hasHandshake }]) => hasKey && hasHandshake && wanted?.has(key) !== false,
    );
    const device = { generation, publicKey, ifindex, connected: new Set(connected.map(([key]) => key)) };
    this.#known.set(name, { device, peers, readAt: monotonicClock.now() });
  }

  /** Deletes the devices of all other generations. */
  async deleteOthers(generations: readonly number[]): Promise<void> {
    const kept = new Set(generations.map((generation) => wireguardDevice(generation).name));
    for (const name of WIREGUARD_DEVICES.filter((each) => !kept.has(each))) {
      const link = this.#netlink.link(name);
      if (link !== undefined) await this.#netlink.deleteLink(link.index);
      if (this.#known.delete(name) || link !== undefined) this.#object.forget(name);
    }
  }

  /** Whether a device can be left alone: its peers are unchanged, all `count` have a handshake, and it was read recently. */
  #isCurrent(name: string, peers: string, count: number | undefined): boolean {
    const known = this.#known.get(name);
    return (
      known?.peers === peers &&
      known.device.connected.size === count &&
      monotonicClock.now() - known.readAt < REVIEW_MS
    );
  }
}

/** Returns the WireGuard peers for the device of a generation, by public key. */
function wantedPeers(keys: readonly PeerKey[], generation: number): Map<string, Peer> {
  const { port } = wireguardDevice(generation);
  const peers = keys
    .filter((key) => key.generation === generation && isIP(key.address) !== 0)
    .map(({ publicKey, address }) => {
      const endpoint = wireguardEndpoint(address, port);
      return [publicKey, { endpoint, allowedIps: allowedIps(publicKey) }] as const;
    });
  return new Map(peers);
}

// The private keys of this host: a file for each generation, which only root can read. They are in no store.

export interface OwnKey {
  generation: number;
  publicKey: string;
  /** The file with the private key, as `wg` reads it. */
  file: string;
}

/** Returns the key of a generation. Creates it if its file is missing or damaged. */
export async function loadKey(folder: string, generation: number): Promise<OwnKey> {
  return { generation, ...(await keyIn(join(folder, `${generation}.key`))) };
}

/** Returns the key in a file. Creates it if the file is missing or damaged. */
export async function keyIn(file: string): Promise<Omit<OwnKey, 'generation'>> {
  let secret = Buffer.from(existsSync(file) ? readFileSync(file, 'utf8') : '', 'base64');
  if (secret.length !== KEY_BYTES) {
    secret = randomBytes(KEY_BYTES);
    mkdirSync(dirname(file), { recursive: true, mode: 0o700 });
    await writeDurably(file, `${secret.toString('base64')}\n`);
  }
  const key = createPrivateKey({ key: Buffer.concat([PKCS8, secret]), format: 'der', type: 'pkcs8' });
  const encoded = createPublicKey(key).export({ format: 'der', type: 'spki' });
  return { publicKey: encoded.subarray(-KEY_BYTES).toString('base64'), file };
}

/** Deletes the keys of all other generations. */
export function deleteOtherKeys(folder: string, generations: readonly number[]): void {
  if (generations.length === 0) rmSync(folder, { recursive: true, force: true });
  if (!existsSync(folder)) return;
  const kept = new Set(generations.map((generation) => `${generation}.key`));
  for (const name of readdirSync(folder)) if (!kept.has(name)) rmSync(join(folder, name), { force: true });
}
