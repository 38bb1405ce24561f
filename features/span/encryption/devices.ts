/** Keeps this host's WireGuard devices as the setting needs them: one for each generation, with its key and peers. */
import { isIP } from 'node:net';
import { monotonicClock } from '../../../base/core/index.ts';
import { allowedIps, WIREGUARD_DEVICES, wireguardDevice } from '../../../network/datapath/index.ts';
import type { Datapath, HostEncryption, PeerKey, WireguardDevice } from '../../../network/datapath/index.ts';
import type { Netlink } from '../../../base/kernel/index.ts';
import type { OwnKey } from './keys.ts';
import { wireguardEndpoint, openDevice, readDevice, setKey, setPeers } from './wireguard.ts';
import type { Peer } from './wireguard.ts';

/** Interval for reading a device although nothing has changed. Each read starts a process. */
const REVIEW_MS = 30_000;

interface Known {
  device: WireguardDevice;
  /** The peers that it was given, as text. */
  peers: string;
  readAt: number;
}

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
  async keep(generations: readonly number[]): Promise<void> {
    const kept = new Set(generations.map((generation) => wireguardDevice(generation).name));
    for (const name of WIREGUARD_DEVICES.filter((each) => !kept.has(each))) {
      const link = this.#netlink.link(name);
      if (link !== undefined) await this.#netlink.deleteLink(link.index);
      if (this.#known.delete(name) || link !== undefined) this.#object.forget(name);
    }
  }

  #isCurrent(name: string, peers: string, count: number | undefined): boolean {
    const known = this.#known.get(name);
    return (
      known?.peers === peers &&
      known.device.connected.size === count &&
      monotonicClock.now() - known.readAt < REVIEW_MS
    );
  }
}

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
