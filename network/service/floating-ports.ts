/**
 * Publishes services on a single address instead of all addresses of the host. With `weir.publish=lan:80:80`, for
 * example, the service gets a floating address, one that can move between hosts, from the range named "lan". With
 * `weir.publish=192.168.1.245:80:80`, the user names the address, which may also be an ordinary one of the host. The
 * field `on` has that first part of the label.
 *
 * This file finds the address for each such port, refuses a port that conflicts with another service, and explains in
 * `weir status` why a port does not work.
 *
 * An `Entry` is one such port. It is "remote" if only containers of other hosts ask for it, and "in force" if the
 * datapath has it now. A frontend is `bound` if its address is an ordinary one of this host.
 */
import { describeError, ipFamily, Listeners, parseCidr, UserError } from '../../base/core/index.ts';
import type { BalancedPort, FloatingAddresses, FloatingService, Networks, PortProtocol } from './contract.ts';
import { describeService } from './describe-service.ts';
import type { Members } from './members.ts';
import { frontendId, type PortWriter } from './port-writer.ts';
import { portKey, serviceInPortKey, type ServicePort } from './service-port.ts';
import { type FloatingPort, floatingText } from './sources/floating-port.ts';
import { serviceKey, type ServiceRef } from './sources/source.ts';

/** A port on a floating address that is in force on this host. */
export interface FloatingFrontend {
  address: string;
  port: number;
  protocol: PortProtocol;
  service: FloatingService;
  /** Whether this host can forward new connections to a backend. */
  hasBackend: boolean;
}

export interface FloatingPortsOptions {
  addresses: FloatingAddresses;
  networks: Pick<Networks, 'find'>;
  members: Pick<Members, 'ofContainer'>;
  ports: Pick<PortWriter, 'ownerOf' | 'writtenOf'>;
  /** Writes a service again. */
  update: (service: ServiceRef) => void;
}

interface Entry extends FloatingPort {
  ref: ServiceRef;
  service: FloatingService;
  /** The port of the service that it leads to, and its key. */
  target: ServicePort;
  key: string;
  /** The address that `on` stands for; undefined if there is none yet, or if this host cannot use it. */
  found: ReturnType<FloatingAddresses['find']>;
}

export class FloatingPorts {
  /** Called after `list` may have changed. */
  readonly onChange = new Listeners();
  readonly #options: FloatingPortsOptions;
  /** The ports on single addresses, by the key of the service. */
  readonly #entries = new Map<string, Entry[]>();

  constructor(options: FloatingPortsOptions) {
    this.#options = options;
  }

  /** Replaces the ports of a service. Returns whether it has or had ports on single addresses. */
  set(service: ServiceRef, ports: readonly ServicePort[]): boolean {
    const entries = this.#serviceEntries(service, ports);
    if (entries.length === 0) return this.#entries.delete(serviceKey(service));
    this.#entries.set(serviceKey(service), entries);
    return true;
  }

  /** Returns the frontends that the port of a service declares, as far as their addresses are known. */
  frontendsOf(key: string): Pick<BalancedPort, 'floating' | 'bound'> {
    const frontends = (this.#entries.get(serviceInPortKey(key)) ?? []).flatMap((entry) =>
      entry.key === key && entry.found !== undefined ? { ...entry.found, port: entry.port } : [],
    );
    const unique = [...new Map(frontends.map((each) => [frontendId(each), each])).values()];
    const [floating = [], bound = []] = [false, true].map((isOfHost) =>
      unique.filter((each) => each.isOfHost === isOfHost).map(({ address, port }) => ({ address, port })),
    );
    return { ...(floating.length > 0 && { floating }), ...(bound.length > 0 && { bound }) };
  }

  /** Throws UserError if a port that this host declares cannot be published. */
  require(service: ServiceRef, ports: readonly ServicePort[]): void {
    const known = new Set(this.#entries.get(serviceKey(service))?.map(floatingText));
    for (const entry of this.#serviceEntries(service, ports)) {
      const isKnown = known.has(floatingText(entry));
      if (entry.isRemote || this.#isInForce(entry) || (isKnown && this.#isOnOtherHost(entry))) continue;
      this.#check(entry);
    }
  }

  /** Gives a service the addresses that it lacks, and writes it. Rejects if a range is full or cannot be changed. */
  async assign(service: ServiceRef): Promise<void> {
    const localEntries = this.#entries.get(serviceKey(service))?.filter(({ isRemote }) => !isRemote) ?? [];
    for (const entry of localEntries) await this.#options.addresses.assign(entry.service, entry.on);
    if (localEntries.length > 0) this.#options.update(service);
  }

  /** Rewrites all services that have ports on single addresses. Call it after ranges or their addresses have changed. */
  refresh(): void {
    for (const [first] of [...this.#entries.values()])
      if (first !== undefined) this.#options.update(first.ref);
  }

  /** Whether all ports that this host declares for a service are in force. */
  isComplete(service: ServiceRef): boolean {
    const entries = this.#entries.get(serviceKey(service)) ?? [];
    return entries.every((entry) => entry.isRemote || this.#isInForce(entry) || this.#isOnOtherHost(entry));
  }

  /** Returns the ranges and addresses that services name. `isRemote`: only containers of other hosts do. */
  declared(): Pick<Entry, 'service' | 'on' | 'isRemote'>[] {
    return [...this.#entries.values()].flat();
  }

  list(): FloatingFrontend[] {
    return [...this.#entries.values()].flat().flatMap((entry) => {
      const { found, port, target, service, key } = entry;
      if (found === undefined || found.isOfHost || !this.#isInForce(entry)) return [];
      const hasBackend = (this.#options.ports.writtenOf(key)?.backends ?? []).some(
        ({ address, isRemote, acceptsRelay }) =>
          ipFamily(address) === ipFamily(found.address) && (!isRemote || acceptsRelay),
      );
      return { address: found.address, port, protocol: target.protocol, service, hasBackend };
    });
  }

  /** Returns why ports are not in force, with the keys of the ports of their services. */
  problems(): [key: string, reasons: string[]][] {
    return [...this.#entries.values()].flat().flatMap((entry): [string, string[]][] => {
      const reason = this.#isInForce(entry) ? undefined : this.#findProblem(entry);
      return reason === undefined ? [] : [[entry.key, [reason]]];
    });
  }

  #findProblem(entry: Entry): string | undefined {
    if (this.#isOnOtherHost(entry) || (entry.isRemote && entry.found === undefined)) return undefined;
    try {
      this.#check(entry);
    } catch (error) {
      return describeError(error);
    }
    return entry.found === undefined ? `it has no address of range ${entry.on} yet` : undefined;
  }

  #check(entry: Entry): void {
    const { addresses, networks, ports } = this.#options;
    const { ref, service, on, port, target, found, key } = entry;
    const family = addresses.check(service, { on, port, protocol: target.protocol });
    const { pools = [], name = ref.networkId } = networks.find(ref.networkId) ?? {};
    if (!pools.some((pool) => parseCidr(pool).family === family))
      throw new UserError(
        'PORT_FAMILY',
        `${floatingText(entry)} is for IPv${family}, which network ${name} does not have`,
        {
          hint: family === 6 ? 'create the network with --ipv6' : 'use an IPv6 range or address',
        },
      );
    const id = found && frontendId({ address: found.address, port });
    const owner = id === undefined ? undefined : ports.ownerOf(id, target.protocol);
    if (owner === undefined || owner === key || this.#isSameOnOtherNetwork(entry, owner)) return;
    throw new UserError(
      'PORT_IN_USE',
      `port ${id}/${target.protocol} is published for ${describeService(owner, networks)} already`,
    );
  }

  /**
   * Whether `owner`, the key of the service port that already has the address and port, belongs to the same service on
   * another network. A container on two networks declares its services on both. That is no conflict: the address leads
   * to the service on the first network.
   */
  #isSameOnOtherNetwork({ ref, service }: Entry, owner: string): boolean {
    const [networkId = '', name] = serviceInPortKey(owner).split('/');
    const network = this.#options.networks.find(networkId)?.name ?? '';
    return networkId !== ref.networkId && name === ref.name && service.networks.includes(network);
  }

  /** Whether the port is on an address of another host, so that this one has nothing to publish. */
  #isOnOtherHost({ on, found }: Entry): boolean {
    return found === undefined && this.#options.addresses.isOfOtherHost(on);
  }

  #isInForce({ key, found, port }: Entry): boolean {
    const { floating = [], bound = [] } = this.#options.ports.writtenOf(key) ?? {};
    return [...floating, ...bound].some((each) => each.address === found?.address && each.port === port);
  }

  #serviceEntries(ref: ServiceRef, ports: readonly ServicePort[]): Entry[] {
    if (!ports.some(({ floating = [] }) => floating.length > 0)) return [];
    const service = { name: ref.name, networks: this.#serviceNetworks(ref, ports) };
    return ports.flatMap((target) =>
      (target.floating ?? []).map((port) => {
        const found = this.#options.addresses.find(service, port.on);
        return { ...port, ref, service, target, key: portKey(ref, target), found };
      }),
    );
  }

  #serviceNetworks({ networkId }: ServiceRef, ports: readonly ServicePort[]): string[] {
    const { members, networks } = this.#options;
    const containers = ports.flatMap(({ backends }) => backends.flatMap(({ member }) => member ?? []));
    const joined = containers.flatMap(({ containerId }) => members.ofContainer(containerId));
    const ids = [networkId, ...joined.map((member) => member.networkId)];
    const names = ids.flatMap((id) => networks.find(id)?.name ?? []);
    return [...new Set([...names, ...containers.flatMap((member) => member.networks ?? [])])];
  }
}
