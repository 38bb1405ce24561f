/**
 * Makes the kernel drop the packets from the addresses on block lists (`weir block`). It loads the BPF programs, writes
 * the lists' entries (addresses and prefixes) to their maps, and attaches them to the host's external interfaces and to
 * weir's tunnels. "Exemptions" are the addresses that must pass even if they are listed, such as the host's gateway
 * (../exemptions.ts).
 *
 * An address that stays listed must stay blocked throughout an update. So `enforce` adds the new entries, then writes
 * the rules and attaches the programs, and deletes the old entries last. The hash map of single IPv4 addresses has a
 * fixed size. If it is too small or far too large, the programs are loaded again with a new map, and replace the
 * attached ones only after that map is filled.
 *
 * Example: the map has room for 4,096 entries, and an import brings 100,000 addresses. The new map has room for
 * 262,144, the next power of two above twice that number. The old programs keep dropping by the old map until the new
 * ones are attached.
 *
 * A "group" is the union of the lists that drop the same packets; group 0 drops all packets of its addresses. The
 * "rules" tell the programs which ports each other group drops (../scope.ts).
 */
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
import { changeInTurns, countWithoutInTurns } from '../in-turns.ts';
import type { SavedSurroundings } from '../saved-surroundings.ts';
import type { Scope } from '../scope-text.ts';
import { RULE_ROOM, scopeRules } from '../scope.ts';
import { EntryMap, type Groups } from './entry-map.ts';
import { filterHook, type Hook, LinkHook } from './hooks.ts';

const TUNNELS: readonly string[] = [OVERLAY_DEVICE, ...WIREGUARD_DEVICES];
/** The smallest size of the map of addresses. */
const MIN_ROOM = 4096;
/**
 * These limit how often `mapsDiffer` reads the maps back from the kernel. Maps with up to `ALWAYS_COMPARED` entries are
 * read at each call. For larger ones, the interval is one second for every `COMPARED_PER_SECOND` entries, so a million
 * entries are read every 17 minutes.
 */
const [ALWAYS_COMPARED, COMPARED_PER_SECOND] = [10_000, 1_000];
/** Kinds of devices that aggregate ports. A packet for the host passes the port and then this device too. */
const AGGREGATES = new Set(['bridge', 'bond', 'team', 'openvswitch']);
/** Kinds of devices that Docker creates for containers. They count as external only if they are uplinks. */
const OFTEN_INSIDE = new Set(['veth', 'macvlan', 'macvtap', 'ipvlan', 'netkit', 'bridge']);

export interface DropperOptions {
  /** Mount point of the bpffs. Pins are in its folder `weir/block`. */
  bpffs: string;
  /** Whether the kernel supports tcx. */
  tcx: boolean;
  /** Whether the setting `xdp` is on, so that packets are also dropped in the driver of each interface. */
  xdp: boolean;
  /** The datapath's counters. Missing during the boot, when there is no datapath and no network yet. */
  metrics?: BpfMap;
  /** Returns the indexes of the datapath's uplinks. */
  uplinks: () => number[];
  cluster: () => ClusterView;
  /** Returns the frontends of published ports and services. Other hosts may relay clients to their backends. */
  frontends: () => readonly Frontend[];
}

/** The host's network at one moment. */
export interface Surroundings {
  /** The external interfaces, on which packets from other machines arrive. */
  devices: Link[];
  /** weir's own tunnel devices to the other hosts. */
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

const HOOK_NAMES = ['ingress', 'egress', 'xdp'] as const;
type HookName = (typeof HOOK_NAMES)[number];

interface Loaded {
  object: BlockObject;
  blocked: EntryMap;
  exempt: EntryMap;
  /** The value of the map of rules, as it was last written. */
  rules?: Buffer;
  /** The devices that have the programs of this object. */
  attached: Record<HookName, Set<number>>;
}

/** Owns the programs and maps for block lists. Calls of `enforce` must not overlap. */
export class Dropper {
  readonly #options: DropperOptions;
  readonly #folder: string;
  readonly #xdpRefusals = new Map<number, string>();
  #opened: { netlink: Netlink; hooks: Record<HookName, Hook> } | undefined;
  #loaded: Loaded | undefined;
  #devices: Link[] = [];
  /** When the entries were last found unchanged. */
  #comparedAt = bootSeconds();
  /** The cached result of `#effective`, which takes 0.1 s for a million entries and is needed at each `docker run`. */
  #effectiveCache: { groups: Groups; exemptions: string; effective: Groups } | undefined;

  constructor(options: DropperOptions) {
    this.#options = options;
    this.#folder = join(options.bpffs, 'weir', 'block');
  }

  /** Whether the kernel needs updates even without entries: XDP is on, or programs are still pinned. */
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

  /** Each device, with the reason if it has refused the XDP program. Undefined if XDP is off. */
  get xdp(): { device: string; refusal: string | undefined }[] | undefined {
    if (!this.#options.xdp) return undefined;
    return this.#devices.map(({ name, index }) => ({ device: name, refusal: this.#xdpRefusals.get(index) }));
  }

  /**
   * Reads the host's network, and returns where to attach the programs and what to exempt. `needs` has the addresses
   * that the host depends on. During a boot the network is not set up yet, so `former` adds the devices and exemptions
   * that were saved before it.
   */
  survey(needs: Needs, former?: SavedSurroundings): Surroundings {
    const { netlink } = this.#open();
    const host = { links: netlink.links(), addresses: netlink.addresses(), routes: netlink.routes() };
    const named = host.links.flatMap(({ name, index }) => (former?.devices.includes(name) ? index : []));
    const devices = outsideDevices(host, [...this.#options.uplinks(), ...named]);
    const exemptions = new Exemptions(host, devices, { cluster: this.#options.cluster(), needs, former });
    return { devices, tunnels: host.links.filter(({ name }) => TUNNELS.includes(name)), exemptions };
  }

  /**
   * Only packets that arrive on the external `devices` can be blocked. If those of an address arrive elsewhere, returns
   * why, as in "is behind docker0".
   */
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
    if (!existsSync(this.#folder)) return Entries.NONE;
    const loaded =
      this.#loaded ?? this.#use(new BlockObject(join(this.#folder, 'maps'), this.#options.metrics));
    return loaded.blocked.read().get(0) ?? Entries.NONE;
  }

  /**
   * Replaces the entries in the kernel. `scopes` define which packets each group drops. If there are no entries and XDP
   * is off, removes the programs and maps.
   */
  async enforce(groups: Groups, scopes: readonly Scope[], surroundings: Surroundings): Promise<void> {
    const isEmpty = [...groups.values()].every((entries) => entries.at(bootSeconds()).size === 0);
    if (isEmpty && !this.#options.xdp) return this.remove();
    const effective = await this.#effective(groups, surroundings.exemptions);
    const loaded = await this.#loadWithRoom(effective);
    const rules = scopeRules(scopes, this.frontends);
    await loaded.exempt.write(new Map([[0, surroundings.exemptions.sources]]));
    await loaded.blocked.write(effective, async () => {
      writeRules(loaded.object.maps.rules, rules);
      loaded.rules = readRules(loaded.object.maps.rules);
      await this.#attachAll(
        loaded,
        surroundings,
        // The egress program drops packets to group 0, and lets replies pass a rule that drops only new connections.
        (effective.get(0)?.size ?? 0) > 0 || rules.some(({ flags }) => flags & BlockFlag.BLOCK_OPENS),
      );
    });
  }

  /** Returns a message for each device whose program was detached. */
  faults(): string[] {
    const { netlink, hooks } = this.#open();
    const detached = HOOK_NAMES.flatMap((hookName) =>
      [...(this.#loaded?.attached[hookName] ?? [])].filter((index) => !hooks[hookName].has(index)),
    );
    return [...new Set(detached)]
      .flatMap((index) => netlink.link(index) ?? [])
      .map(({ name }) => `device ${name}: the program for block lists is not attached`);
  }

  /** Resolves to whether another program has changed the maps. Large ones are compared only now and then. */
  async mapsDiffer(): Promise<boolean> {
    const loaded = this.#loaded;
    if (loaded === undefined) return false;
    const { object, exempt, blocked, rules } = loaded;
    if (rules !== undefined && !rules.equals(readRules(object.maps.rules))) return true;
    if ((await exempt.differs()) === true) return true;
    const { size } = blocked;
    if (size > ALWAYS_COMPARED && bootSeconds() < this.#comparedAt + size / COMPARED_PER_SECOND) return false;
    const differs = await blocked.differs();
    if (differs === false) this.#comparedAt = bootSeconds();
    return differs === true;
  }

  /** Makes the next `enforce` read the maps, instead of relying on what it has written. */
  forgetMaps(): void {
    this.#loaded?.blocked.forget();
    this.#loaded?.exempt.forget();
  }

  /** Closes the descriptors. The entries stay in force. */
  close(): void {
    this.forgetMaps();
    this.#loaded?.object.close();
    this.#opened?.netlink.close();
    [this.#loaded, this.#opened, this.#effectiveCache] = [undefined, undefined, undefined];
  }

  #open(): { netlink: Netlink; hooks: Record<HookName, Hook> } {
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

  /** Resolves to the entries to write: those that have not expired, with the exemptions applied. */
  async #effective(groups: Groups, exemptions: Exemptions): Promise<Groups> {
    const text = JSON.stringify(exemptions.saved);
    if (this.#effectiveCache?.groups === groups && this.#effectiveCache.exemptions === text)
      return this.#effectiveCache.effective;
    const effective = new Map<number, Entries>();
    const now = bootSeconds();
    for (const [group, entries] of groups)
      effective.set(group, await changeInTurns(entries, (slice) => exemptions.effective(slice.at(now))));
    this.#effectiveCache = { groups, exemptions: text, effective };
    return effective;
  }

  /**
   * Loads the programs if necessary. With `room`, always loads them again, with an empty address map of that size. The
   * attached programs keep the old map.
   */
  async #load(room?: number): Promise<Loaded> {
    if (this.#loaded !== undefined && room === undefined) return this.#loaded;
    this.forgetMaps();
    this.#loaded?.object.close();
    this.#loaded = undefined;
    return this.#use(await BlockObject.loadAsync(join(this.#folder, 'maps'), this.#options.metrics, room));
  }

  #use(object: BlockObject): Loaded {
    const { address, prefix, exempt } = object.maps;
    const attached = { ingress: new Set<number>(), egress: new Set<number>(), xdp: new Set<number>() };
    return (this.#loaded = {
      object,
      blocked: new EntryMap(prefix, address),
      exempt: new EntryMap(exempt),
      attached,
    });
  }

  /**
   * Loads the programs. Replaces the address map if it cannot hold the old and new entries together, or is far too
   * large.
   */
  async #loadWithRoom(groups: Groups): Promise<Loaded> {
    const loaded = await this.#load();
    const present = (await loaded.blocked.readInTurns(groups)).get(0) ?? Entries.NONE;
    const [next, size] = [groups.get(0) ?? Entries.NONE, loaded.object.maps.address.maxEntries];
    if (present === next) return loaded;
    const room = Math.max(MIN_ROOM, 2 ** Math.ceil(Math.log2(2 * next.addresses)));
    // During the update, the map holds the old addresses and the added ones.
    const needed = present.addresses + Math.min(next.addresses, await countWithoutInTurns(next, present));
    return needed <= size && size <= 4 * room ? loaded : this.#load(room);
  }

  /**
   * Attaches the programs to all devices, and then throws the first failure. XDP failures are only recorded. With
   * `hasEgress`, the program `sent` checks the packets that leave.
   */
  async #attachAll(loaded: Loaded, { devices, tunnels }: Surroundings, hasEgress: boolean): Promise<void> {
    // The program `boot` also checks frames of VLANs, because their devices do not exist yet.
    const externalProgram = this.#options.metrics === undefined ? 'boot' : 'tc';
    const ofTunnel = ({ name }: Link): BlockProgram => (name === OVERLAY_DEVICE ? 'overlay' : 'wireguard');
    this.#devices = devices;
    const failures = [
      await this.#attach('egress', loaded, hasEgress ? devices : [], () => 'sent'),
      await this.#attach('ingress', loaded, [...devices, ...tunnels], (link) =>
        tunnels.includes(link) ? ofTunnel(link) : externalProgram,
      ),
    ];
    const refused = await this.#attach('xdp', loaded, this.#options.xdp ? devices : [], () => 'xdp');
    this.#xdpRefusals.clear();
    for (const [index, error] of refused) {
      const explanation = error instanceof KernelError && XDP_REFUSALS[error.errno];
      this.#xdpRefusals.set(index, explanation ? `${explanation} (${error.errno})` : describeError(error));
    }
    for (const failure of failures.flatMap((each) => [...each.values()])) throw failure;
  }

  /**
   * Attaches a program to these devices, and detaches it from all others. Returns the errors by interface index, except
   * for devices that were deleted meanwhile.
   */
  async #attach(
    hookName: HookName,
    loaded: Loaded,
    devices: Link[],
    programFor: (device: Link) => BlockProgram,
  ): Promise<Map<number, unknown>> {
    const [hook, attached, failures] = [
      this.#open().hooks[hookName],
      loaded.attached[hookName],
      new Map<number, unknown>(),
    ];
    // After the loop, `current` has the devices that are no longer wanted or have failed.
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

/** Returns the bytes of all rules, which are one value of the map, under the key 0. */
function readRules(map: BpfMap): Buffer {
  return map.lookup(Buffer.alloc(4)) ?? Buffer.alloc(0);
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
 * Returns the external interfaces, on which packets from other machines arrive. These include the uplinks, both `named`
 * and detected ones. Physical interfaces, VLANs and tunnels are included even while they are down or have no address,
 * because they may come up while no agent runs.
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
