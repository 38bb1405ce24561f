/** Puts entries into force: loads the programs, writes their maps, and attaches them to the devices to the outside. */
import { existsSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { describeError } from '../../../base/core/index.ts';
import {
  attachTcxInFront,
  attachXdp,
  type BpfMap,
  KernelError,
  type Link,
  Netlink,
} from '../../../base/kernel/index.ts';
import {
  BlockFlag,
  BlockObject,
  type BlockProgram,
  type BlockRule,
  blockRuleSize,
  encodeBlockRule,
} from '../../../bpf/index.ts';
import {
  chooseUplinks,
  type Frontend,
  type HostView,
  OVERLAY_DEVICE,
  WIREGUARD_DEVICES,
} from '../../../network/datapath/index.ts';
import { bootSeconds } from '../boot-time.ts';
import { Entries } from '../entries.ts';
import { type ClusterView, Exemptions, type Needs } from '../exemptions.ts';
import type { SavedSurroundings } from '../saved-surroundings.ts';
import type { Scope } from '../scope-text.ts';
import { RULE_ROOM, scopeRules } from '../scope.ts';
import { EntryMap, type Groups } from './entry-map.ts';
import { filterHook, type Hook, LinkHook } from './hooks.ts';

const TUNNELS: readonly string[] = [OVERLAY_DEVICE, ...WIREGUARD_DEVICES];
/** The smallest size of the map of addresses. */
const MIN_ROOM = 4096;
/** Kinds of devices that receive the packets of their ports again, as far as those are for the host. */
const AGGREGATES = new Set(['bridge', 'bond', 'team', 'openvswitch']);
/** Kinds of devices that Docker creates for containers. They lead outside only if they are uplinks. */
const OFTEN_INSIDE = new Set(['veth', 'macvlan', 'macvtap', 'ipvlan', 'netkit', 'bridge']);

export interface DropperOptions {
  /** Mount point of the bpffs. Pins are in its folder `weir/block`. */
  bpffs: string;
  /** Whether the kernel supports tcx. */
  tcx: boolean;
  xdp: boolean;
  /** The datapath's counters. Missing during the boot, when there is no datapath and no network yet. */
  metrics?: BpfMap;
  /** Returns the indexes of the datapath's uplinks. */
  uplinks: () => number[];
  cluster: () => ClusterView;
  /** Returns the ports to whose backends other hosts may relay clients. */
  frontends: () => readonly Frontend[];
}

/** The host's network at one moment. */
export interface Surroundings {
  /** They lead outside. */
  devices: Link[];
  /** weir's own, to the other hosts. */
  tunnels: Link[];
  exemptions: Exemptions;
}

const OTHER_PROGRAM = 'another XDP program is attached';
const XDP_REFUSALS: Record<string, string> = {
  EOPNOTSUPP: 'the driver has no native XDP, or not with these settings',
  EBUSY: OTHER_PROGRAM,
  EEXIST: OTHER_PROGRAM,
  ERANGE: 'the MTU is too large',
  EINVAL: 'the driver refuses its present settings, such as a large MTU',
};

const PLACES = ['ingress', 'egress', 'xdp'] as const;
type Place = (typeof PLACES)[number];

interface Loaded {
  object: BlockObject;
  blocked: EntryMap;
  exempt: EntryMap;
  /** The devices that have the programs of this object. */
  attached: Record<Place, Set<number>>;
}

/** Calls of `enforce` must not overlap. */
export class Dropper {
  readonly #options: DropperOptions;
  readonly #folder: string;
  readonly #xdpRefusals = new Map<number, string>();
  #opened: { netlink: Netlink; hooks: Record<Place, Hook> } | undefined;
  #loaded: Loaded | undefined;
  #devices: Link[] = [];
  /** The last result of `#effective`. It takes a tenth of a second for a million entries, and each `docker run` asks for it. */
  #known: { groups: Groups; exemptions: string; effective: Groups } | undefined;

  constructor(options: DropperOptions) {
    this.#options = options;
    this.#folder = join(options.bpffs, 'weir', 'block');
  }

  /** Whether there is something to do even without entries. */
  get isActive(): boolean {
    return this.#options.xdp || existsSync(this.#folder);
  }

  /** The names of the devices on which entries are in force. */
  get devices(): string[] {
    return this.#devices.map(({ name }) => name);
  }

  get frontends(): readonly Frontend[] {
    return this.#options.frontends();
  }

  /** With XDP: for each device, the reason why it has no XDP program, if so. */
  get xdp(): { device: string; refusal: string | undefined }[] | undefined {
    if (!this.#options.xdp) return undefined;
    return this.#devices.map(({ name, index }) => ({ device: name, refusal: this.#xdpRefusals.get(index) }));
  }

  /** Reads the host's network. `former` are the surroundings of the last boot, which count in addition. */
  survey(needs: Needs, former?: SavedSurroundings): Surroundings {
    const { netlink } = this.#open();
    const host = { links: netlink.links(), addresses: netlink.addresses(), routes: netlink.routes() };
    const named = host.links.flatMap(({ name, index }) => (former?.devices.includes(name) ? index : []));
    const devices = outsideDevices(host, [...this.#options.uplinks(), ...named]);
    const exemptions = new Exemptions(host, devices, { cluster: this.#options.cluster(), needs, former });
    return { devices, tunnels: host.links.filter(({ name }) => TUNNELS.includes(name)), exemptions };
  }

  /** If the packets of an address arrive on none of these devices, returns why, as in "is behind docker0". */
  explainInside(address: string, devices: readonly Link[]): string | undefined {
    const { netlink } = this.#open();
    const { type, ifindex = 0 } = netlink.routeTo(address) ?? {};
    if (type === 'local') return 'is an address of this host';
    if (type !== 'unicast' || devices.some(({ index }) => index === ifindex)) return undefined;
    const name = netlink.link(ifindex)?.name;
    return name && `is behind ${name}, which does not lead outside`;
  }

  /** Returns the entries in the kernel that drop all packets, which may be those of an earlier process. */
  inForce(): Entries {
    return (existsSync(this.#folder) && this.#load().blocked.read().get(0)) || Entries.NONE;
  }

  /** Replaces the entries. `scopes` describe their groups. Without entries and XDP, removes everything from the kernel. */
  async enforce(groups: Groups, scopes: readonly Scope[], surroundings: Surroundings): Promise<void> {
    const isEmpty = [...groups.values()].every((entries) => entries.at(bootSeconds()).size === 0);
    if (isEmpty && !this.#options.xdp) return this.remove();
    const effective = this.#effective(groups, surroundings.exemptions);
    const loaded = this.#loadWithRoom(effective.get(0) ?? Entries.NONE);
    const rules = scopeRules(scopes, this.frontends);
    await loaded.exempt.write(new Map([[0, surroundings.exemptions.sources]]));
    await loaded.blocked.write(effective, async () => {
      writeRules(loaded.object.maps.rules, rules);
      await this.#attachAll(
        loaded,
        surroundings,
        rules.some(({ flags }) => flags & BlockFlag.BLOCK_OPENS),
      );
    });
  }

  /** Names the devices whose program was detached. */
  faults(): string[] {
    const { netlink, hooks } = this.#open();
    const detached = PLACES.flatMap((place) =>
      [...(this.#loaded?.attached[place] ?? [])].filter((index) => !hooks[place].has(index)),
    );
    return [...new Set(detached)]
      .flatMap((index) => netlink.link(index) ?? [])
      .map(({ name }) => `device ${name}: the program for block lists is not attached`);
  }

  /** Closes the descriptors. The entries stay in force. */
  close(): void {
    this.#loaded?.object.close();
    this.#opened?.netlink.close();
    [this.#loaded, this.#opened, this.#known] = [undefined, undefined, undefined];
  }

  #open(): { netlink: Netlink; hooks: Record<Place, Hook> } {
    if (this.#opened !== undefined) return this.#opened;
    const netlink = Netlink.open();
    const tc = (direction: 'ingress' | 'egress', folder: string): Hook =>
      this.#options.tcx
        ? new LinkHook(join(this.#folder, folder), (program, index) =>
            attachTcxInFront(program, index, direction),
          )
        : filterHook(netlink, direction);
    const xdp = new LinkHook(join(this.#folder, 'xdp'), attachXdp);
    return (this.#opened = {
      netlink,
      hooks: { ingress: tc('ingress', 'tc'), egress: tc('egress', 'egress'), xdp },
    });
  }

  #effective(groups: Groups, exemptions: Exemptions): Groups {
    const text = JSON.stringify(exemptions.saved);
    if (this.#known?.groups === groups && this.#known.exemptions === text) return this.#known.effective;
    const effective = new Map(
      [...groups].map(([group, entries]) => [group, exemptions.effective(entries.at(bootSeconds()))]),
    );
    this.#known = { groups, exemptions: text, effective };
    return effective;
  }

  /** With `room`, loads the programs anew, with an empty map of addresses. The attached ones keep the former map. */
  #load(room?: number): Loaded {
    if (this.#loaded !== undefined && room === undefined) return this.#loaded;
    this.#loaded?.object.close();
    this.#loaded = undefined;
    const object = new BlockObject(join(this.#folder, 'maps'), this.#options.metrics, room);
    const { address, prefix, exempt } = object.maps;
    const attached = { ingress: new Set<number>(), egress: new Set<number>(), xdp: new Set<number>() };
    return (this.#loaded = {
      object,
      blocked: new EntryMap(prefix, address),
      exempt: new EntryMap(exempt),
      attached,
    });
  }

  /** Replaces the map of addresses unless it holds the present entries and these together, and is not far too large. */
  #loadWithRoom(next: Entries): Loaded {
    const loaded = this.#load();
    const [present, size] = [
      loaded.blocked.read().get(0) ?? Entries.NONE,
      loaded.object.maps.address.maxEntries,
    ];
    if (present === next) return loaded;
    const room = Math.max(MIN_ROOM, 2 ** Math.ceil(Math.log2(2 * next.addresses)));
    const needed = present.addresses + Math.min(next.addresses, next.countWithout(present));
    return needed <= size && size <= 4 * room ? loaded : this.#load(room);
  }

  /** Throws the first failure, except those of XDP, after it has tried all devices. */
  async #attachAll(loaded: Loaded, { devices, tunnels }: Surroundings, tracksFlows: boolean): Promise<void> {
    const outside = this.#options.metrics === undefined ? 'boot' : 'tc';
    const ofTunnel = ({ name }: Link): BlockProgram => (name === OVERLAY_DEVICE ? 'overlay' : 'wireguard');
    this.#devices = devices;
    const failures = [
      await this.#attach('egress', loaded, tracksFlows ? devices : [], () => 'sent'),
      await this.#attach('ingress', loaded, [...devices, ...tunnels], (link) =>
        tunnels.includes(link) ? ofTunnel(link) : outside,
      ),
    ];
    const refused = await this.#attach('xdp', loaded, this.#options.xdp ? devices : [], () => 'xdp');
    this.#xdpRefusals.clear();
    for (const [index, error] of refused) {
      const known = error instanceof KernelError && XDP_REFUSALS[error.errno];
      this.#xdpRefusals.set(index, known ? `${known} (${error.errno})` : describeError(error));
    }
    for (const failure of failures.flatMap((each) => [...each.values()])) throw failure;
  }

  /** Gives exactly these devices a program. Returns the errors by device, except for devices that were deleted meanwhile. */
  async #attach(
    place: Place,
    loaded: Loaded,
    devices: Link[],
    programFor: (device: Link) => BlockProgram,
  ): Promise<Map<number, unknown>> {
    const [hook, attached, failures] = [
      this.#open().hooks[place],
      loaded.attached[place],
      new Map<number, unknown>(),
    ];
    const current = new Set(attached);
    for (const device of devices) {
      const { index } = device;
      try {
        if (!current.has(index) || !hook.has(index))
          await hook.attach(loaded.object.program(programFor(device)), index);
        attached.add(index);
        current.delete(index);
      } catch (error) {
        if (!(error instanceof KernelError && error.errno === 'ENODEV')) failures.set(index, error);
      }
    }
    for (const index of current) attached.delete(index);
    await hook.keepOnly(devices.map(({ index }) => index));
    return failures;
  }

  /** Removes everything from the kernel. */
  async remove(): Promise<void> {
    this.#devices = [];
    if (!existsSync(this.#folder)) return;
    for (const hook of Object.values(this.#open().hooks)) await hook.keepOnly([]);
    this.close();
    rmSync(this.#folder, { recursive: true, force: true });
  }
}

function writeRules(map: BpfMap, rules: readonly BlockRule[]): void {
  const key = Buffer.alloc(4);
  if (rules.length === 0) map.delete(key);
  else
    map.update(
      key,
      Buffer.concat(
        rules.map((rule) => encodeBlockRule(rule)),
        RULE_ROOM * blockRuleSize,
      ),
    );
}

/**
 * Chooses the devices through which packets from outside arrive. Returns the uplinks, whether they are in `named` or
 * could be detected. Cards, VLANs and tunnels count before they are up and have an address, which may happen while no
 * agent runs.
 */
export function outsideDevices(host: HostView, named: readonly number[]): Link[] {
  const uplinks = new Set([...named, ...chooseUplinks(host, []).map(({ ifindex }) => ifindex)]);
  const aggregates = new Set(
    host.links.filter(({ kind = '' }) => AGGREGATES.has(kind)).map(({ index }) => index),
  );
  const isOutside = ({ index, kind = '', master = 0 }: Link): boolean =>
    uplinks.has(index) || (!OFTEN_INSIDE.has(kind) && !aggregates.has(master));
  return host.links.filter((link) => !link.loopback && !link.name.startsWith('weir') && isOutside(link));
}
