/**
 * Manages the life of this host's endpoints. An endpoint is a container's interface on one weir network: a veth pair
 * (device.ts), and entries in the BPF maps that tell the programs whose packets these are.
 *
 * Docker asks for the interface before it says which container it is for, and no packet may pass unchecked meanwhile.
 * So there are two steps. `create` makes the pair, with the host's side down and all traffic dropped. `activate` sets
 * the endpoint's "owner", which is its container, and lets traffic pass. After a restart of the agent, `create` takes
 * over the existing pair instead, so that the container stays connected.
 *
 * An endpoint on one of Docker's own bridges has the same life, with another kind of attachment (bridge-ports.ts).
 * A ring links the endpoints of one network, so that broadcasts reach them all (multicast-rings.ts).
 */
import { randomBytes } from 'node:crypto';
import { BugError, describeError, Groups, Listeners, UserError } from '../../../base/core/index.ts';
import type { Log } from '../../../base/core/index.ts';
import type { Maps } from '../../../bpf/index.ts';
import { ownerIdentities } from '../policy/former-identities.ts';
import type { BridgePort, BridgePorts } from './bridge-ports.ts';
import type { EndpointDevices } from './device.ts';
import type { Attachment, Endpoint, EndpointSpec, Owner } from './endpoint.ts';
import { EndpointEntries, type EndpointMaps } from './entries.ts';
import { usableMtu } from './mtu.ts';
import { MulticastRings, writeRings } from './multicast-rings.ts';

/** What both kinds of attachment do with the device of an endpoint. */
type Attachments = Pick<EndpointDevices, 'attach' | 'lacksPrograms' | 'shut' | 'delete'>;

export interface EndpointTableOptions {
  devices: Pick<
    EndpointDevices,
    | 'create'
    | 'find'
    | 'containerMtu'
    | 'isTaken'
    | 'attach'
    | 'open'
    | 'resize'
    | 'repair'
    | 'lacksPrograms'
    | 'shut'
    | 'delete'
    | 'sweep'
  >;
  ports: Attachments & Pick<BridgePorts, 'exists'>;
  maps: EndpointMaps & Pick<Maps, 'rings'>;
  /** Returns the default MTU of a network. */
  mtu: (network: EndpointSpec['network']) => number;
  log: Log;
}

/**
 * @limit containers | endpoints on one host; a container has one endpoint for each of its weir networks | A further
 * container does not start (TOO_MANY_ENDPOINTS).
 */
const MAX_ENDPOINTS = 4000;
const LAST_ID = 0xffff;

export function randomMac(): string {
  const bytes = randomBytes(6);
  bytes[0] = ((bytes[0] ?? 0) & 0xfc) | 2; // This makes it a locally administered unicast address.
  return bytes.toString('hex').replace(/..(?!$)/g, '$&:');
}

function attachmentNames(endpointId: number): Attachment {
  const hostInterface = `weir${endpointId}`;
  return { endpointId, hostInterface, containerInterface: `${hostInterface}c` };
}

function defined(...addresses: (string | undefined)[]): string[] {
  return addresses.filter((address) => address !== undefined);
}

function endpointDevice({ hostInterface, ifindex }: Endpoint): { name: string; ifindex: number } {
  return { name: hostInterface, ifindex };
}

/** Whether weir has made the endpoint's device, and routes its traffic. */
export function isOnWeirNetwork({ isBridged }: Endpoint): boolean {
  return !isBridged;
}

/** Whether an endpoint is active, and has a veth pair that weir keeps up. */
function hasOpenPair({ owner, isBridged }: Endpoint): boolean {
  return owner !== undefined && !isBridged;
}

export class EndpointTable {
  /**
   * Called when an endpoint has got an owner or was removed, before the maps change. A listener should only record the
   * change.
   */
  readonly onChange = new Listeners<[Endpoint]>();
  readonly #options: EndpointTableOptions;
  readonly #byKey = new Map<string, Endpoint>();
  readonly #byDevice = new Map<string, Endpoint>();
  readonly #byAddress = new Groups<string, Endpoint>();
  /** The endpoints by their current identity, and also by their former one. */
  readonly #byIdentity = new Groups<number, Endpoint>();
  /** Numbers that give the order of `list`. */
  readonly #order = new WeakMap<Endpoint, number>();
  #inserted = 0;
  /** The endpoint numbers in use, including those of removed endpoints whose device is not deleted yet. */
  readonly #ids = new Set<number>();
  /** The deletions of devices that are in progress. */
  readonly #deletions = new Set<Promise<void>>();
  readonly #entries: EndpointEntries;
  readonly #rings = new MulticastRings<Endpoint>();
  /** The first members of the rings, as the map has them. */
  #writtenRingStarts: string | undefined;
  #lastId = 0;

  constructor(options: EndpointTableOptions) {
    this.#options = options;
    this.#entries = new EndpointEntries(options.maps, (each) =>
      each.isBridged ? 0 : this.#rings.next(each),
    );
    this.#lastId = this.#entries.lastId;
  }

  list(): Endpoint[] {
    return [...this.#byKey.values()];
  }

  get(key: string): Endpoint | undefined {
    return this.#byKey.get(key);
  }

  /** Returns the endpoints with these keys, in the order of `list`. */
  select(keys: readonly string[]): Endpoint[] {
    const found = keys.flatMap((key) => this.#byKey.get(key) ?? []);
    return found.toSorted((a, b) => (this.#order.get(a) ?? 0) - (this.#order.get(b) ?? 0));
  }

  /** Returns the endpoints whose current identity is one of these. */
  withIdentity(identities: readonly number[]): Endpoint[] {
    return identities.flatMap((identity) =>
      this.#byIdentity.get(identity).filter(({ owner }) => owner?.identity === identity),
    );
  }

  /** Returns the endpoint whose device on the host has this name. */
  withDevice(name: string): Endpoint | undefined {
    return this.#byDevice.get(name);
  }

  withAddress(address: string): Endpoint | undefined {
    return this.#byAddress.get(address)[0];
  }

  hasAddress(address: string): boolean {
    return this.#byAddress.has(address);
  }

  /** Whether an endpoint has an identity, also as its former one. */
  hasIdentity(identity: number): boolean {
    return this.#byIdentity.has(identity);
  }

  /**
   * Creates an endpoint. Its traffic is dropped until `activate`. An endpoint of an earlier process stays active.
   * Idempotent. If this throws, nothing is left behind.
   */
  async create(spec: EndpointSpec): Promise<Attachment> {
    const known =
      this.#byKey.get(spec.key) ?? (spec.port ? this.#addPort(spec, spec.port) : this.#adopt(spec));
    if (known === undefined) return this.#createNew(spec);
    await this.#attachments(known).attach(endpointDevice(known), known.addresses);
    return known;
  }

  /** Returns the number that the container of an endpoint has in the maps, or gets there with `activate`. */
  containerNumber(key: string, containerId: string): number {
    return this.#entries.containerNumber(key, containerId);
  }

  /** Writes the owner to the maps, then sets the device up. Call it again when the owner changes. */
  activate(key: string, owner: Owner): void {
    const endpoint = this.#byKey.get(key);
    if (endpoint === undefined) throw new BugError(`activate endpoint ${key}: it does not exist`);
    for (const identity of ownerIdentities(endpoint.owner)) this.#byIdentity.delete(identity, endpoint);
    for (const identity of ownerIdentities(owner)) this.#byIdentity.add(identity, endpoint);
    endpoint.owner = owner;
    this.onChange.emit(endpoint);
    if (endpoint.isBridged) return this.#entries.write(endpoint);
    const changed = this.#rings.add(endpoint);
    this.#entries.write(endpoint);
    for (const other of changed) if (other !== endpoint) this.#entries.writeDevice(other);
    this.#writeRings();
    this.#options.devices.open(endpoint);
  }

  /**
   * Lowers the MTU of the host's device and routes for an active endpoint of a cluster-wide network. Does nothing if
   * the MTU is that low already.
   */
  limitMtu(key: string, mtu: number): void {
    const endpoint = this.#byKey.get(key);
    if (endpoint === undefined || endpoint.mtu <= mtu) return;
    this.#options.devices.resize({ ...endpoint, mtu });
    endpoint.mtu = mtu;
  }

  /** Names the active endpoints whose programs were detached, so that no policy applies to them. */
  faults(): string[] {
    const [first, ...others] = this.#withoutPrograms();
    if (first === undefined) return [];
    const more = others.length > 0 ? ` and ${others.length} more` : '';
    return [`device ${first.hostInterface}${more}: the programs are not attached`];
  }

  /** Repairs programs, devices and routes of active endpoints that were changed from outside. */
  async repair(): Promise<void> {
    const { devices } = this.#options;
    for (const endpoint of this.#withoutPrograms())
      if (this.#byKey.get(endpoint.key) === endpoint)
        await this.#attachments(endpoint).attach(endpointDevice(endpoint), endpoint.addresses);
    devices.repair(this.list().filter(hasOpenPair));
  }

  /** Repairs these devices and their routes, if they belong to active endpoints. */
  repairDevices(names: ReadonlySet<string>): void {
    const named = [...names].flatMap((name) => this.#byDevice.get(name) ?? []);
    const changed = named.filter(hasOpenPair);
    if (changed.length > 0) this.#options.devices.repair(changed);
  }

  /** Returns the active endpoints to which the maps give another identity than their owner's, or none. */
  misidentified(): Endpoint[] {
    return this.list().filter((endpoint) => this.#entries.differ(endpoint));
  }

  /** Rewrites the map entries of the endpoints that `misidentified` returns. */
  rewrite(): void {
    for (const endpoint of this.misidentified()) this.#entries.write(endpoint);
  }

  #withoutPrograms(): Endpoint[] {
    return this.list().filter(
      (each) => each.owner !== undefined && this.#attachments(each).lacksPrograms(endpointDevice(each)),
    );
  }

  #attachments({ isBridged }: Endpoint): Attachments {
    return isBridged ? this.#options.ports : this.#options.devices;
  }

  /**
   * Removes an endpoint. When this returns, all its traffic is dropped; its device is deleted soon after. Idempotent.
   */
  remove(key: string): Endpoint | undefined {
    const endpoint = this.#byKey.get(key);
    if (endpoint === undefined) return undefined;
    const devices = this.#attachments(endpoint);
    this.#byKey.delete(key);
    this.#byDevice.delete(endpoint.hostInterface);
    for (const address of endpoint.addresses) this.#byAddress.delete(address, endpoint);
    for (const identity of ownerIdentities(endpoint.owner)) this.#byIdentity.delete(identity, endpoint);
    this.onChange.emit(endpoint);
    for (const other of this.#rings.remove(endpoint)) this.#entries.writeDevice(other);
    this.#writeRings();
    this.#entries.erase(endpoint);
    const deletion = this.#tryDeletion(endpoint, async () => {
      devices.shut(endpointDevice(endpoint), endpoint.addresses);
      await devices.delete(endpointDevice(endpoint));
    });
    this.#deletions.add(deletion);
    void deletion.then(() => {
      this.#ids.delete(endpoint.endpointId);
      this.#deletions.delete(deletion);
    });
    return endpoint;
  }

  /** Resolves when the devices of all removed endpoints are deleted. */
  async settled(): Promise<void> {
    await Promise.all(this.#deletions);
  }

  /** Deletes leaked devices, links and map entries, which a crash may leave. */
  async sweep(): Promise<void> {
    const { devices } = this.#options;
    await this.settled();
    this.#entries.sweep(this.list());
    const usedIndexes = new Set(this.list().map((endpoint) => endpoint.ifindex));
    const names = new Set(this.list().map((endpoint) => endpoint.hostInterface));
    await devices.sweep(usedIndexes, names);
  }

  async #createNew(spec: EndpointSpec): Promise<Attachment> {
    const { devices, mtu } = this.#options;
    const names = attachmentNames(this.#nextId());
    const { namespace, name: peer = names.containerInterface } = spec.peer ?? {};
    const gatewayMac = randomMac();
    let endpoint: Endpoint | undefined;
    try {
      const { isSpanned = false, mtu: fixed = mtu(spec.network) } = spec.network;
      const usable = usableMtu(fixed, defined(spec.ipv4, spec.ipv6));
      const pair = {
        name: names.hostInterface,
        peer,
        mac: gatewayMac,
        peerMac: spec.mac,
        mtu: usable,
        isSpanned,
      };
      endpoint = this.#newEndpoint(spec, names, {
        ifindex: devices.create({ ...pair, ...(namespace !== undefined && { namespace }) }),
        gatewayMac,
        mtu: pair.mtu,
      });
      this.#insert(endpoint);
      // The programs drop the device's packets from the start, because it has no owner yet.
      this.#entries.write(endpoint);
      await devices.attach(endpointDevice(endpoint), endpoint.addresses);
      return endpoint;
    } catch (error) {
      if (endpoint !== undefined) this.remove(spec.key);
      else this.#ids.delete(names.endpointId);
      await this.settled();
      throw error;
    }
  }

  /** Restores an endpoint from the device and map entries of an earlier process. Its policy stays in force. */
  #adopt(spec: EndpointSpec): Endpoint | undefined {
    if (spec.endpointId === undefined || this.#ids.has(spec.endpointId)) return undefined;
    const names = attachmentNames(spec.endpointId);
    const link = this.#options.devices.find(names.hostInterface);
    if (link === undefined) return undefined;
    const mtu = this.#options.devices.containerMtu(link, spec.ipv4 ?? spec.ipv6 ?? '');
    const endpoint = this.#newEndpoint(spec, names, { ifindex: link.index, gatewayMac: link.mac, mtu });
    this.#ids.add(spec.endpointId);
    this.#insert(endpoint);
    this.#entries.adopt(endpoint);
    return endpoint;
  }

  /** Adds an endpoint whose device Docker has made. It keeps the number and the map entries of an earlier process. */
  #addPort(spec: EndpointSpec, port: BridgePort): Endpoint {
    const { name: hostInterface, ...device } = port;
    if (!this.#options.ports.exists(port)) throw new Error(`device ${hostInterface} is gone`);
    const endpointId =
      spec.endpointId === undefined || this.#ids.has(spec.endpointId) ? this.#nextId() : spec.endpointId;
    const names = { endpointId, hostInterface, containerInterface: '' };
    const endpoint: Endpoint = { ...this.#newEndpoint(spec, names, device), isBridged: true };
    this.#ids.add(endpointId);
    this.#insert(endpoint);
    this.#entries.adopt(endpoint);
    return endpoint;
  }

  #insert(endpoint: Endpoint): void {
    this.#byKey.set(endpoint.key, endpoint);
    this.#byDevice.set(endpoint.hostInterface, endpoint);
    for (const address of endpoint.addresses) this.#byAddress.add(address, endpoint);
    this.#order.set(endpoint, ++this.#inserted);
  }

  #newEndpoint(
    spec: EndpointSpec,
    names: Attachment,
    device: Pick<Endpoint, 'ifindex' | 'gatewayMac' | 'mtu'>,
  ): Endpoint {
    const { key, mac, ipv4, ipv6, network } = spec;
    const addresses = defined(ipv4, ipv6);
    const gateways = defined(network.gateway4, network.gateway6);
    const span = { isSpanned: network.isSpanned === true, ...(network.isMesh && { isMesh: network.isMesh }) };
    return { key, networkId: network.id, mac, addresses, gateways, ...span, ...names, ...device };
  }

  #writeRings(): void {
    const { firsts } = this.#rings;
    const text = firsts.map(({ ifindex }) => ifindex).join();
    if (text === this.#writtenRingStarts) return;
    writeRings(this.#options.maps.rings, firsts);
    this.#writtenRingStarts = text;
  }

  /** Runs the deletion of a device, and logs a failure. The next start of the agent then deletes the leaked device. */
  async #tryDeletion(endpoint: Endpoint, task: () => Promise<void>): Promise<void> {
    try {
      await task();
    } catch (error) {
      this.#options.log.error('cannot delete the device of an endpoint', {
        device: endpoint.hostInterface,
        reason: describeError(error),
      });
    }
  }

  /**
   * Returns a small number that was not used recently, so that late events of a removed endpoint are not attributed
   * to a new one.
   * @error TOO_MANY_ENDPOINTS This host already has 4,000 endpoints, which is the limit. An endpoint is a container's
   * interface on one weir network, so a container on two networks counts twice. Stop some containers.
   */
  #nextId(): number {
    if (this.#ids.size >= MAX_ENDPOINTS) {
      throw new UserError('TOO_MANY_ENDPOINTS', `this host has ${MAX_ENDPOINTS} endpoints already`, {
        hint: 'stop some containers',
      });
    }
    do this.#lastId = (this.#lastId % LAST_ID) + 1;
    while (this.#ids.has(this.#lastId) || this.#options.devices.isTaken(`weir${this.#lastId}`));
    this.#ids.add(this.#lastId);
    return this.#lastId;
  }
}
