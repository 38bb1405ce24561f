/**
 * Connects a container of containerd, Nomad, Kubernetes or Podman to a weir network when its runtime calls weir's
 * network plugin, and disconnects it again. An "attachment" is one interface of a container on a network. Creating one
 * allocates the addresses, creates the "endpoint" (the veth pair with weir's BPF programs), configures the interface in
 * the container, and publishes its ports. The plugin itself is only a small program, the "relay", which passes each
 * call to the agent (../relay.c).
 *
 * Calls can be repeated or lost: the relay retries after a restart of the agent, and a reboot removes containers
 * without any call. So an attachment is recorded first, with a hash of its request. A repeated request only redoes the
 * last steps, and a failed one removes everything that it has created. `collect` removes the attachments whose
 * interface no longer exists.
 *
 * Example: the agent is killed during an ADD for `eth0`, after it has created the veth pair. The relay sends the call
 * again. The hash matches and the interface exists, so the next agent configures it and returns the same address. An
 * ADD for `eth0` with other settings fails with INTERFACE_EXISTS.
 */
import { randomUUID } from 'node:crypto';
import { statSync } from 'node:fs';
import {
  BugError,
  cidrContains,
  describeError,
  ipFamily,
  KeyedLock,
  Listeners,
  type Log,
  parseCidr,
  prefixAround,
  UserError,
} from '../../../base/core/index.ts';
import { inNetworkNamespace, type Netlink } from '../../../base/kernel/index.ts';
import type { Ipam } from '../../../ipam/index.ts';
import {
  type Datapath,
  type Endpoint,
  type PortRequest,
  SandboxLink,
} from '../../../network/datapath/index.ts';
import type { EndpointAddresses, Endpoints, Network, OwnNetworks } from '../../../network/endpoint/index.ts';
import {
  type Attached,
  attachmentKey,
  type AttachmentName,
  type AttachmentRecord,
  type AttachRequest,
  hashValue,
} from './contract.ts';
import { hostResolver } from './resolver.ts';
import { attachmentNamespace, type AttachmentTable } from './table.ts';

/** The fields of `EndpointAddresses` for the address and its subnet, by address family. */
const FIELDS = { 4: ['ipv4', 'onLink'], 6: ['ipv6', 'onLink6'] } as const;

/** Up to this number of attachments, looking up their links is faster than listing all. */
const FEW = 16;

export interface AttachmentsOptions {
  attachmentTable: AttachmentTable;
  ownNetworks: OwnNetworks;
  endpoints: Endpoints;
  ipam: Ipam;
  datapath: Pick<Datapath, 'endpoints' | 'object'>;
  /** A netlink socket in the host's network namespace. */
  netlink: Pick<Netlink, 'link' | 'linkIndexes'>;
  log: Log;
}

export class Attachments {
  /** Called when a container has got an interface, before its runtime gets the answer. */
  readonly onAttached = new Listeners<[AttachmentRecord]>();
  /** Called after an attachment was removed. */
  readonly onRemoved = new Listeners();
  readonly #options: AttachmentsOptions;
  readonly #table: AttachmentTable;
  /** Runs one call at a time for each container, by the ID that its runtime sends. */
  readonly #calls = new KeyedLock();

  constructor(options: AttachmentsOptions) {
    this.#options = options;
    this.#table = options.attachmentTable;
  }

  /** Returns the network with this name. Throws UserError NETWORK_UNKNOWN. */
  network(name: string): Network {
    const network = this.#options.ownNetworks.named(name);
    if (network !== undefined) return network;
    throw new UserError('NETWORK_UNKNOWN', `weir has no network ${name}`, {
      hint: `create it with \`weir network create ${name}\``,
    });
  }

  /** Gives a container an interface. Durable when it resolves. The same request has the same result. */
  add(request: AttachRequest): Promise<Attached> {
    return this.#calls.run(request.containerId, async () => {
      const network = this.network(request.network);
      const record = this.#newRecord(request);
      const existing = this.#table.find(record.key);
      if (existing?.request === record.request && this.#isConnected(existing))
        return this.#complete(existing, request);
      if (existing?.namespace.inode === record.namespace.inode && this.#isConnected(existing))
        throw interfaceExistsError(request);
      // A sandbox ID stands for one run of a container. Attachments with another one are stale: the container has
      // restarted without a call that removes them.
      const earlier = this.#table
        .ofContainer(record.owner)
        .filter(({ sandbox }) => sandbox !== record.sandbox);
      for (const former of new Set([existing ?? [], earlier].flat())) await this.#drop(former);
      await this.#requireFreeName(request);
      try {
        await this.#create(record, network, request);
        return await this.#complete(record, request);
      } catch (error) {
        await this.#drop(record).catch((reason: unknown) => this.#warn(record, reason));
        throw error;
      }
    });
  }

  /** Removes an attachment with its interface and its addresses. Idempotent. */
  remove(name: AttachmentName): Promise<void> {
    return this.#calls.run(name.containerId, async () => {
      const record = this.#table.find(attachmentKey(name));
      if (record === undefined) return;
      await this.#drop(record);
      // Wait until the interface is really deleted, which happens in the background.
      await this.#options.datapath.endpoints.settled();
    });
  }

  /** Publishes the ports of a container that none of its attachments has published yet. Skips internal networks. */
  publish(containerId: string, ports: PortRequest[]): Promise<void> {
    return this.#calls.run(containerId, async () => {
      const { datapath, endpoints } = this.#options;
      for (const record of this.#table.all()) {
        if (record.containerId !== containerId || !this.#isConnected(record)) continue;
        const networkId = datapath.endpoints.get(record.key)?.networkId;
        if (networkId !== undefined && !this.network(record.network).internal)
          await endpoints.publish({ networkId, endpointId: record.key, ports });
      }
    });
  }

  list(): AttachmentRecord[] {
    return this.#table.all();
  }

  /** Returns the attachments of the containers for which no call is running. */
  settled(): AttachmentRecord[] {
    return this.list().filter(({ containerId }) => !this.#calls.isBusy(containerId));
  }

  /**
   * Returns the addresses of an attachment that works. Throws UserError ENDPOINT_UNKNOWN or ATTACHMENT_BROKEN.
   * @error ATTACHMENT_BROKEN A container runtime has asked weir to verify a container's interface (the CNI command
   * CHECK). The interface is missing or down, lacks its address or weir's BPF programs, or has another address than the
   * runtime expects. Start the container again.
   */
  check(name: AttachmentName): readonly string[] {
    const record = this.#table.find(attachmentKey(name));
    const endpoint = record && this.#options.datapath.endpoints.get(record.key);
    const what = `interface ${name.interface} of container ${name.containerId}`;
    if (record === undefined || endpoint === undefined)
      throw new UserError('ENDPOINT_UNKNOWN', `${what} is not on network ${name.network}`);
    const fault = this.#findFault(record, endpoint);
    if (fault === undefined) return endpoint.addresses;
    throw new UserError('ATTACHMENT_BROKEN', `${what} ${fault}`, { hint: 'start the container again' });
  }

  /**
   * Removes the attachments whose interface is gone, as after a reboot, or was never complete. With `links`, it
   * looks only at those whose device on the host has one of these names.
   */
  async collect(links?: ReadonlySet<string>): Promise<void> {
    for (const { key, containerId } of links === undefined
      ? this.#possiblyDisconnected()
      : this.#onDevices(links)) {
      if (this.#calls.isBusy(containerId)) continue;
      await this.#calls.run(containerId, async () => {
        const record = this.#table.find(key);
        if (record === undefined || this.#isConnected(record)) return;
        await this.#drop(record);
        this.#options.log.info('removed the endpoint of a container that has ended', {
          container: containerId,
          network: record.network,
        });
      });
    }
  }

  /**
   * Returns the attachments of these devices. If one of them has no endpoint, as after a removal, the result also has all
   * attachments without an endpoint.
   */
  #onDevices(names: ReadonlySet<string>): AttachmentRecord[] {
    const { endpoints } = this.#options.datapath;
    const keys = [...names].flatMap((name) => endpoints.withDevice(name)?.key ?? []);
    const named = keys.flatMap((key) => this.#table.find(key) ?? []);
    if (keys.length === names.size) return named;
    return [...named, ...this.#table.all().filter(({ key }) => endpoints.get(key) === undefined)];
  }

  /** Returns the attachments that may have lost their interface. */
  #possiblyDisconnected(): AttachmentRecord[] {
    const records = this.#table.all();
    if (records.length <= FEW) return records;
    const indexes = this.#options.netlink.linkIndexes();
    return records.filter((record) => !this.#isConnected(record, (name) => indexes.get(name)));
  }

  #newRecord(request: AttachRequest): AttachmentRecord {
    const { network, containerId, runtime, aliases, dns, container, addresses, mac, ports } = request;
    const namespace = containerNamespace(request.namespace);
    // A container that is already connected in this namespace keeps its sandbox ID for further networks.
    const sibling = this.#table
      .ofContainer(container.id)
      .find((each) => each.namespace.inode === namespace.inode && this.#isConnected(each));
    return {
      key: attachmentKey(request),
      network,
      containerId,
      interface: request.interface,
      runtime,
      aliases,
      dns,
      hostDns: hostResolver(),
      ...(request.store !== undefined && { store: request.store }),
      owner: container.id,
      sandbox: sibling?.sandbox ?? `${runtime}/${randomUUID()}`,
      namespace,
      ...(ports.length > 0 && { ports }),
      request: hashValue([namespace.inode, container.labels, aliases, dns, addresses, mac, ports]),
    };
  }

  /**
   * Returns whether the container still has its interface. The veth pair is deleted with the container's namespace. If
   * the agent restores such an endpoint, the new pair has both ends on the host, so a container end that is visible on
   * the host means "not connected".
   */
  #isConnected(
    { key }: AttachmentRecord,
    indexOf = (name: string): number | undefined => this.#options.netlink.link(name)?.index,
  ): boolean {
    const endpoint = this.#options.datapath.endpoints.get(key);
    return (
      endpoint !== undefined &&
      indexOf(endpoint.hostInterface) === endpoint.ifindex &&
      indexOf(endpoint.containerInterface) === undefined
    );
  }

  /** Rejects if the container has an interface of this name, after waiting for deletions that are in progress. */
  async #requireFreeName(request: AttachRequest): Promise<void> {
    const link = new SandboxLink(request.namespace, request.interface);
    if (link.read() === undefined) return;
    await this.#options.datapath.endpoints.settled();
    if (link.read() !== undefined) throw interfaceExistsError(request);
  }

  /**
   * Creates an attachment. The record is written before the endpoint, so that the next start finds what a crash has
   * left.
   */
  async #create(record: AttachmentRecord, network: Network, request: AttachRequest): Promise<void> {
    const { endpoints, ipam } = this.#options;
    const [stored, allocated] = [this.#table.put(record), allocate(ipam, network, request)];
    // Wait for both, so that the caller's clean-up does not miss an address that is still being allocated.
    await Promise.allSettled([stored, allocated]);
    await stored;
    await endpoints.create({
      networkId: network.id,
      endpointId: record.key,
      runtime: record.runtime,
      addresses: await allocated,
      peer: { namespace: request.namespace, name: request.interface },
      ...(request.mac !== undefined && { mac: request.mac }),
    });
  }

  /** Does the remaining steps for an endpoint that exists. Each can be repeated. */
  async #complete(
    record: AttachmentRecord,
    { container, ports, namespace }: AttachRequest,
  ): Promise<Attached> {
    const { datapath, endpoints } = this.#options;
    const endpoint = datapath.endpoints.get(record.key);
    if (endpoint?.networkId === undefined) throw new BugError(`attachment ${record.key} has no endpoint`);
    const ids = { networkId: endpoint.networkId, endpointId: record.key };
    const { routing } = await endpoints.join({ ...ids, sandbox: record.sandbox, container });
    const addresses = withPrefixes(this.network(record.network), endpoint.addresses);
    const prefixes = addresses.map(({ prefix }) => prefix);
    const routes = new SandboxLink(namespace, record.interface).configure(prefixes, routing);
    endpoints.started(container.id);
    // Kubernetes binds no host ports, so a pod must be able to start although a local resolver uses port 53 on loopback
    const ofPod = container.pod && { sparesLoopback: true as const };
    await endpoints.publish({ ...ids, ports: ports.map((port) => ({ ...port, ...ofPod })) });
    this.onAttached.emit(record);
    const { hostInterface: name, gatewayMac, mac, mtu } = endpoint;
    return { hostInterface: { name, mac: gatewayMac }, mac, mtu, addresses, routes };
  }

  #findFault(record: AttachmentRecord, endpoint: Endpoint): string | undefined {
    const { object } = this.#options.datapath;
    const path = attachmentNamespace(record);
    const link = path === undefined ? undefined : new SandboxLink(path, record.interface).read();
    if (link?.peerIndex !== endpoint.ifindex) return 'does not exist';
    if (!link.up || !link.carrier) return 'is down';
    const missing = endpoint.addresses.find((address) => !link.addresses.includes(address));
    if (missing !== undefined) return `lacks the address ${missing}`;
    const device = { name: endpoint.hostInterface, ifindex: endpoint.ifindex };
    const isProtected = object.hasProgram(device, 'ingress') && object.hasProgram(device, 'egress');
    return isProtected ? undefined : `has no programs on ${device.name}`;
  }

  /** Removes the endpoint, releases the container's addresses that no other endpoint has, and deletes the record last. */
  async #drop({ key, owner }: AttachmentRecord): Promise<void> {
    const { datapath, endpoints, ipam } = this.#options;
    await endpoints.remove(key);
    await ipam.releaseLost(
      ipam.addressesOf(owner).filter((address) => !datapath.endpoints.hasAddress(address)),
    );
    await this.#table.delete(key);
    this.onRemoved.emit();
  }

  #warn({ containerId }: AttachmentRecord, reason: unknown): void {
    this.#options.log.warn('cannot remove an unused endpoint yet', {
      container: containerId,
      reason: describeError(reason),
    });
  }
}

/**
 * @error INTERFACE_EXISTS A container runtime has asked weir to create an interface, such as `eth0`, but the container
 * already has one of that name. Another network plugin has created it, or an earlier call of weir (the CNI command ADD)
 * with other settings. Remove that interface, or choose another name.
 */
function interfaceExistsError(request: AttachRequest): UserError {
  return new UserError(
    'INTERFACE_EXISTS',
    `container ${request.containerId} has an interface ${request.interface} already`,
    {
      hint: 'remove it first, or choose another name',
    },
  );
}

/**
 * Identifies the network namespace of a container. Throws UserError NAMESPACE_INVALID.
 * @error NAMESPACE_INVALID A container runtime has passed the path of a container's network namespace, but the agent
 * cannot open a network namespace at that path. The runtime must run as root, and in the same mount and PID namespaces
 * as the agent. The error also occurs if the path leads to the host's own network namespace.
 */
export function containerNamespace(path: string): AttachmentRecord['namespace'] {
  let inode: number;
  try {
    // opening a pipe or a device could block the agent
    const stats = statSync(path);
    if (!stats.isFile()) throw new Error('it is another kind of file');
    inode = inNetworkNamespace(path, () => stats.ino);
  } catch (cause) {
    throw new UserError('NAMESPACE_INVALID', `${path} is no network namespace that the agent can open`, {
      cause,
      hint: "the runtime must run as root, in the host's namespaces",
    });
  }
  if (inode === statSync('/proc/self/ns/net').ino)
    throw new UserError('NAMESPACE_INVALID', `${path} is the network namespace of the host`, {
      hint: 'a container on the network of the host needs no plugin',
    });
  return { path, inode };
}

/** Returns one address of each family of the network. Rejects with UserError; the caller releases what was allocated. */
export async function allocate(
  ipam: Pick<Ipam, 'pools' | 'requestAddress'>,
  network: Network,
  { addresses: fixed, container }: AttachRequest,
): Promise<EndpointAddresses> {
  const pools = ipam.pools().filter(({ subnet }) => network.pools.includes(subnet));
  if (pools.length === 0 || network.isOfSwarm === true)
    throw new UserError('IPAM_REQUIRED', `weir does not allocate the addresses of network ${network.name}`, {
      hint: 'create it with --ipam-driver weir and without Swarm, or with `weir network create`',
    });
  const foreign = fixed.find(
    (address) => !network.pools.some((pool) => cidrContains(parseCidr(pool), address)),
  );
  if (foreign !== undefined)
    throw new UserError('ADDRESS_OUTSIDE', `address ${foreign} is not inside network ${network.name}`, {
      hint: `choose one of ${network.pools.join(' or ')}`,
    });
  const owner = { id: container.id, name: container.name };
  const allocated: EndpointAddresses = {};
  for (const family of [4, 6] as const) {
    const address = fixed.find((each) => ipFamily(each) === family) ?? '';
    const ofFamily = pools.filter(({ subnet }) => ipFamily(subnet) === family);
    const pool =
      ofFamily.find(({ subnet }) => address !== '' && cidrContains(parseCidr(subnet), address)) ??
      ofFamily[0];
    if (pool === undefined) continue;
    const prefix = await ipam.requestAddress({ poolId: pool.id, address, isGateway: false, owner });
    const [granted = '', length] = prefix.split('/');
    const [addressField, subnetField] = FIELDS[family];
    allocated[addressField] = granted;
    allocated[subnetField] = prefixAround(granted, Number(length)).text;
  }
  return allocated;
}

/** Returns addresses of a network with their prefix lengths and gateways. */
export function withPrefixes(network: Network, addresses: readonly string[]): Attached['addresses'] {
  const subnets = network.pools.map(parseCidr);
  return addresses.map((address) => ({
    prefix: `${address}/${subnets.find((subnet) => cidrContains(subnet, address))?.length}`,
    gateway: (ipFamily(address) === 4 ? network.gateway4 : network.gateway6) ?? '',
  }));
}
