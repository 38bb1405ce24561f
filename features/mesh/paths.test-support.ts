/** What `Paths` needs of the kernel: routes, maps, the WireGuard device, and hosts that answer probes. */
import type { TestContext } from 'node:test';
import { Listeners, monotonicClock } from '../../base/core/index.ts';
import { sketchOf } from '../../base/core/sketch.test-support.ts';
import { MAP_TYPE, Netlink } from '../../base/kernel/index.ts';
// past the index: a ring buffer without a map needs other memory.
import { libc } from '../../base/kernel/ebpf/libbpf.ts';
import { type Datapath, Probes } from '../../network/datapath/index.ts';
import { Device, type DevicePeer } from './device.ts';

const PRIVATE_ANONYMOUS = 0x22;
type Probe = Parameters<Probes['send']>[0];

export class FakeKernel {
  now = 0;
  linkMtu = 1_500;
  /** The largest probe that gets through; -1 for none. */
  largestProbe = Infinity;
  reply = { boot: 1, idleSeconds: 0, latencyMs: 1 };
  /** Why the device cannot be opened. */
  failure: string | undefined;
  ifindex = 0;
  /** The MTUs of the routes that have one, by address. */
  readonly routeMtus = new Map<string, number>();
  /** How often the links were listed. */
  linkLists = 0;
  isClosed = false;
  /** The addresses that have got a probe. */
  readonly probed = new Set<string>();
  /** The MTUs in the map, by write. */
  readonly written: number[][] = [];
  /** The peers of the device, by write. */
  readonly peers: ReadonlyMap<string, DevicePeer>[] = [];
  readonly datapath = sketchOf<Datapath>({
    uplinks: { onRefresh: new Listeners() },
    hosts: { tunnelMtu: () => 1_380, onChange: new Listeners() },
    object: {
      maps: {
        config: { get: () => ({ mesh: this.ifindex }) },
        health: { get: () => ({ boot: 1 }) },
        meshProbes: { type: MAP_TYPE.ringbuf, maxEntries: 4_096, fd: -1 },
        wireguard: { replace: () => {} },
        node: { replace: (all) => void this.written.push(Array.from(all, ([, { mtu }]) => mtu)) },
        ipcache: { map: { maxEntries: 100 } },
        endpoint: { get: () => undefined },
      },
    },
  });

  constructor({ mock }: TestContext) {
    const [{ mmap }, peers, sent] = [libc(), this.peers, [] as Probe[]];
    mock.method(libc(), 'mmap', (...[at, size, access]: Parameters<typeof mmap>) =>
      mmap(at, size, access, PRIVATE_ANONYMOUS, -1, 0),
    );
    mock.method(monotonicClock, 'now', () => this.now);
    mock.method(Netlink, 'open', () => ({
      links: () => (this.linkLists++, [{ index: 2, mtu: this.linkMtu }]),
      routeTo: (address: string) => ({ ifindex: 2, mtu: this.routeMtus.get(address) }),
      close: () => void (this.isClosed = true),
    }));
    mock.method(
      Probes.prototype,
      'send',
      (probe: Probe) => (this.probed.add(probe.address), sent.push(probe)),
    );
    mock.method(Probes.prototype, 'receive', (onReply: (reply: object) => void) => {
      for (const probe of sent.splice(0))
        if (probe.size <= this.largestProbe) onReply({ ...probe, ...this.reply });
      return false;
    });
    mock.method(Device.prototype, 'open', async () => {
      if (this.failure !== undefined) throw new Error(this.failure);
      this.ifindex ||= 7;
    });
    mock.method(Device.prototype, 'remove', async () => void (this.ifindex = 0));
    mock.method(Device.prototype, 'setPeers', async function (this: Device, wanted: (typeof peers)[number]) {
      peers.push(wanted);
      this.dueAt = Infinity;
    });
  }
}
