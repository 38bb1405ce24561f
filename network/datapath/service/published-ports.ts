/**
 * Publishes the ports of containers (`docker run -p`). The datapath forwards them by map entries, which the kernel's
 * own port table knows nothing about. So a process of the host could bind the same port, and would never get a client.
 *
 * To prevent that, the agent binds a socket to each published port, which also detects conflicts with ports that are
 * already in use. The map entries survive the agent, and the sockets do not. If another process has bound a port during
 * a restart, the port stays published and a warning is logged.
 *
 * For example, `-p 8080:80` on a host with IPv6 gives two entries, for 0.0.0.0:8080 and [::]:8080, and both are
 * reserved at once. If nginx already listens there, nothing is published, and the error PORT_IN_USE names that process.
 *
 * To "hold" a port means to bind such a socket. A `key` parameter is Docker's id of an endpoint. The ports of
 * load-balanced services are in balancer.ts, and only reserve their host ports here.
 */
import { describeError, ipFamily, Listeners, TCP, UDP, UserError } from '../../../base/core/index.ts';
import type { Log } from '../../../base/core/index.ts';
import type { Maps, Service as MapEntry, ServiceKey } from '../../../bpf/index.ts';
import { KernelError } from '../../../base/kernel/index.ts';
import type { HostPort } from '../../../base/kernel/index.ts';
import { isBalanced } from './backend-numbers.ts';
import type { Frontend } from './frontend.ts';
import { ANY, isOnOwnAddress, isWildcard, PortTable } from './port-table.ts';
import type { EndpointPort, Entry, PublishedPort } from './port-table.ts';
import { serviceKeyText } from './relayed-backends.ts';

/** A port that `docker run -p` requests. */
export interface PortRequest {
  protocol: 'tcp' | 'udp';
  /** Port of the container. */
  port: number;
  /**
   * The address to publish on; empty for all addresses of the host. With the container's own address, the port is
   * opened there.
   */
  hostAddress: string;
  /** First and last acceptable port of the host; 0: any free port. */
  hostPort: number;
  hostPortEnd: number;
  /** The container's runtime binds the port of the host, so weir must not. */
  isHeld?: true;
  /**
   * If set, it is no conflict that a process has bound the port only on a loopback address, such as 127.0.0.1:8080. The
   * process keeps the port there, and it is published on all other addresses.
   */
  sparesLoopback?: true;
}

/** The container of an endpoint, and the endpoint's addresses. */
export interface PortOwner {
  /** Endpoints of the same container can share published ports. */
  containerId: string;
  containerName: string;
  /** The endpoint's addresses, at most one of each family. */
  addresses: readonly string[];
}

export interface PublishedPortsOptions {
  map: Maps['service'];
  /** The reverse map: from a container's address and port to the published ones. */
  frontends: Maps['frontend'];
  /** Returns the container of an endpoint, by Docker's endpoint id. */
  ownerOf: (key: string) => PortOwner;
  /** Binds a port. Throws KernelError EADDRINUSE or EADDRNOTAVAIL. */
  hold: (port: HostPort) => Disposable;
  /** Returns the process that uses a port, such as "nginx (pid 812)", or undefined if it cannot be found. */
  userOf: (port: HostPort) => string | undefined;
  /** Returns the addresses of the sockets that use a port. */
  boundAddresses: (port: HostPort) => string[];
  /** Returns the name of a service for messages, such as "service web on network shop", from the key of its port. */
  serviceOf: (key: string) => string;
  /** Returns the range of ports for requests without a host port. */
  range: () => { first: number; last: number };
  /** Whether the host has IPv6. Ports of containers without IPv6 are published on its IPv6 addresses, too. */
  hasIpv6: boolean;
  log: Log;
}

const PROTOCOL = { tcp: TCP, udp: UDP } as const;
const LOOPBACK = /^(127\.|::1$)/;
/** The values of the map's fields that only load-balanced services use. */
const NOT_BALANCED = { flags: 0, slots: 0, affinity: 0 } as const;

function publishedKey({ hostAddress, hostPort, protocol }: PublishedPort): ServiceKey {
  return { address: hostAddress, port: hostPort, protocol: PROTOCOL[protocol] };
}

/**
 * Returns the map entries of a port. Each address in `except` gets an entry that points to itself, so the host keeps
 * it.
 */
function mapEntries(port: PublishedPort): [ServiceKey, MapEntry][] {
  const key = publishedKey(port);
  const leadingTo = (address: string, target: number): MapEntry => ({
    address,
    port: target,
    id: port.id,
    ...NOT_BALANCED,
  });
  const spared = (port.except ?? []).map((address): [ServiceKey, MapEntry] => [
    { ...key, address },
    leadingTo(address, key.port),
  ]);
  return [...spared, [key, leadingTo(port.address, port.port)]];
}

function mapKeys(ports: readonly PublishedPort[]): ServiceKey[] {
  return ports.flatMap(mapEntries).map(([key]) => key);
}

function targetKey({ address, port, protocol }: PublishedPort): ServiceKey {
  return { address, port, protocol: PROTOCOL[protocol] };
}

/** Whether a container's packets to other machines can have the published address as their source. */
function needsReverseEntry({ address, hostAddress }: PublishedPort): boolean {
  return (
    address !== hostAddress && ipFamily(address) === ipFamily(hostAddress) && !LOOPBACK.test(hostAddress)
  );
}

function hostPortName({ address, port, protocol }: HostPort): string {
  const where = isWildcard(address) ? '' : ` of ${address}`;
  return `port ${port}/${protocol}${where}`;
}

/** A port that is not free. `key` is the endpoint that it is published for, if any. */
class PortTaken extends Error {
  readonly port: HostPort;
  readonly key: string | undefined;

  constructor(port: HostPort, key?: string) {
    super(`${hostPortName(port)} is taken`);
    this.port = port;
    this.key = key;
  }
}

export class PublishedPorts {
  /** Called before a container gets a fixed port that a service has. A listener may release it. */
  readonly onWanted = new Listeners<[port: number, protocol: PortRequest['protocol']]>();
  /** Called after the map has changed. */
  readonly onChange = new Listeners();
  readonly #options: PublishedPortsOptions;
  readonly #table = new PortTable();
  /** The key of the service port that has reserved each port, by `hostPortName`, such as "port 80/tcp". */
  readonly #reserved = new Map<string, string>();
  /** Where the search for any free port continues. */
  #next = 0;

  constructor(options: PublishedPortsOptions) {
    this.#options = options;
  }

  list(): EndpointPort[] {
    return this.#table.all().map(({ held: _held, isHeld: _isHeld, ...service }) => service);
  }

  /** Returns the ports of the host, in the order in which they were published. */
  frontends(): Frontend[] {
    const entries = this.#table.all().filter((entry) => !isOnOwnAddress(entry));
    return entries.map((entry) => ({
      ...publishedKey(entry),
      targets: [{ address: entry.address, port: entry.port, weight: 1 }],
    }));
  }

  get count(): number {
    return this.#table.size;
  }

  /**
   * Publishes all of them or none. Throws UserError: PORT_IN_USE, naming the container or process that has the port,
   * HOST_ADDRESS_UNKNOWN, PORTS_EXHAUSTED, or PORT_FAMILY for an IPv4 address of the host and an endpoint that has IPv6
   * alone.
   */
  publish(key: string, requests: readonly PortRequest[]): PublishedPort[] {
    const added: Entry[] = [];
    try {
      for (const request of requests) added.push(...this.#choose(key, request));
      this.#write(added);
    } catch (error) {
      this.#unpublishEntries(added);
      throw error;
    }
    return added.map(({ key: _key, held: _held, ...port }) => port);
  }

  /** Publishes again what was published before a restart, also where another process has bound the port meanwhile. */
  restore(key: string, ports: readonly PublishedPort[]): void {
    const names = new Set(ports.map((port) => serviceKeyText(publishedKey(port))));
    const isPresent = (port: PublishedPort, hostAddress: string): boolean =>
      names.has(serviceKeyText(publishedKey({ ...port, hostAddress })));
    const entries = ports.map((port): Entry => {
      const isHeld =
        port.isHeld ?? (isOnOwnAddress(port) || (port.hostAddress === ANY[6] && isPresent(port, ANY[4])));
      const hasBothFamilies = port.hostAddress === ANY[4] && isPresent(port, ANY[6]);
      const held =
        isHeld || port.except ? undefined : this.#holdAgain({ ...toHostPort(port), hasBothFamilies });
      return { ...port, key, held };
    });
    for (const entry of entries) this.#table.add(entry);
    this.#write(entries);
  }

  /**
   * Reserves a port of the host for a service. Throws UserError PORT_IN_USE, naming the container, service or process
   * that has it.
   */
  reserve(port: HostPort, service: string): Disposable {
    const others = port.hasBothFamilies === true ? [port, { ...port, address: ANY[6] }] : [port];
    const other = others.map((each) => this.#table.findOverlap(each)).find((each) => each !== undefined);
    try {
      if (other !== undefined) throw new PortTaken(port, other.key);
      const held = this.#bind(port);
      this.#reserved.set(hostPortName(port), service);
      return {
        [Symbol.dispose]: () => {
          this.#reserved.delete(hostPortName(port));
          held[Symbol.dispose]();
        },
      };
    } catch (error) {
      throw error instanceof PortTaken ? this.#explainTaken(error) : error;
    }
  }

  /** Removes all published ports of an endpoint. Idempotent. */
  unpublish(key: string): void {
    this.#unpublishEntries(this.#table.of(key));
  }

  /** Deletes map entries without a published port, which a crash may leave. */
  sweep(): void {
    const { map, frontends } = this.#options;
    const known = new Set(mapKeys(this.#table.all()).map(serviceKeyText));
    const leaked = [...map.entries()].flatMap(([key, { flags }]) =>
      isBalanced(flags) || known.has(serviceKeyText(key)) ? [] : [key],
    );
    map.deleteAll(leaked);
    const targets = new Set(this.#table.all().filter(needsReverseEntry).map(targetKey).map(serviceKeyText));
    frontends.deleteAll(
      [...frontends.entries()].flatMap(([key]) => (targets.has(serviceKeyText(key)) ? [] : [key])),
    );
    if (leaked.length > 0) this.onChange.emit();
  }

  /** Returns one line for each published port that the map lacks, or leads elsewhere. */
  differences(): string[] {
    return this.#entriesThatDiffer().map(
      (entry) => `the datapath lacks the published ${hostPortName(toHostPort(entry))}: restart the agent`,
    );
  }

  /** Rewrites the ports that `differences` reports. */
  repair(): void {
    this.#write(this.#entriesThatDiffer());
  }

  #entriesThatDiffer(): Entry[] {
    return this.#table.all().filter((entry) =>
      mapEntries(entry).some(([key, { address, port }]) => {
        const present = this.#options.map.get(key);
        return present?.address !== address || present.port !== port;
      }),
    );
  }

  /** Closes the sockets that hold the ports; the ports stay published. */
  close(): void {
    for (const entry of this.#table.all()) entry.held?.[Symbol.dispose]();
  }

  #holdAgain(port: HostPort): Disposable | undefined {
    try {
      return this.#options.hold(port);
    } catch (error) {
      this.#options.log.warn('a published port is not kept from other processes', {
        port: hostPortName(port),
        reason: describeError(error),
      });
      return undefined;
    }
  }

  /**
   * Reserves the port of the host for one request: the one that it names, the first free one of its range, or any.
   * @error PORT_IN_USE A port cannot be published, because another container, a service or a process of the host
   * already uses it. Choose another port of the host. With `-p`, you can also leave the host's port out, as in `-p 80`,
   * and weir chooses a free one.
   */
  #choose(key: string, request: PortRequest): Entry[] {
    const { hostAddress: address, port: containerPort } = request;
    if (this.#options.ownerOf(key).addresses.includes(address)) {
      const direct = {
        protocol: request.protocol,
        hostAddress: address,
        hostPort: containerPort,
        address,
        port: containerPort,
      };
      const entry: Entry = { id: this.#table.freeId(), ...direct, key, held: undefined };
      this.#table.add(entry);
      return [entry];
    }
    const bindings = ownerBindings(this.#options.ownerOf(key), request, this.#options.hasIpv6);
    if (request.hostPort === 0) return this.#chooseAny(key, request, bindings);
    const { hostPort, hostPortEnd, protocol } = request;
    if (hostPortEnd <= hostPort && this.#reserved.has(`port ${hostPort}/${protocol}`))
      this.onWanted.emit(hostPort, protocol);
    let taken: PortTaken | undefined;
    for (let port = hostPort; port <= Math.max(hostPort, hostPortEnd); port++) {
      const held = this.#tryPort(key, request, { bindings, port });
      if (!(held instanceof PortTaken)) return held;
      const exceptLoopback = this.#publishExceptLoopback(key, request, bindings, held);
      if (exceptLoopback !== undefined) return exceptLoopback;
      taken = held;
    }
    const cause = taken && this.#explainTaken(taken);
    if (cause !== undefined && hostPortEnd <= hostPort) throw cause;
    const range = `${hostPort}-${hostPortEnd}/${protocol}`;
    throw new UserError('PORT_IN_USE', `no port in ${range} is free`, { cause });
  }

  /**
   * Chooses one port number for both families.
   * @error PORTS_EXHAUSTED weir cannot publish another port, for one of two reasons. If you left the choice of the
   * host's port to weir, as in `-p 80`, all ports in the range of the sysctl `net.ipv4.ip_local_port_range` may be in
   * use: name a port, or widen that range. If the message says "too many open files", raise `LimitNOFILE=` in the
   * agent's systemd unit. The agent needs two open files for each published port.
   */
  #chooseAny(key: string, request: PortRequest, bindings: PortBinding[]): Entry[] {
    const { first, last } = this.#options.range();
    const count = last - first + 1;
    for (let tried = 0; tried < count; tried++) {
      const port = first + ((this.#next + tried) % count);
      const held = this.#tryPort(key, request, { bindings, port });
      if (held instanceof PortTaken) continue;
      this.#next = port - first + 1;
      return held;
    }
    throw new UserError('PORTS_EXHAUSTED', `no ${request.protocol} port from ${first} to ${last} is free`, {
      hint: 'specify one with -p, or increase net.ipv4.ip_local_port_range',
    });
  }

  /**
   * Publishes a port on all addresses without binding a socket, if it is in use only by processes on loopback
   * addresses.
   */
  #publishExceptLoopback(
    key: string,
    request: PortRequest,
    bindings: PortBinding[],
    { port }: PortTaken,
  ): Entry[] | undefined {
    if (request.sparesLoopback !== true || !isWildcard(port.address)) return undefined;
    const bound = this.#options.boundAddresses(port);
    const isOfProcess = (address: string): boolean => !this.#reserved.has(hostPortName({ ...port, address }));
    if (bound.length === 0 || !bound.every((address) => LOOPBACK.test(address) && isOfProcess(address)))
      return undefined;
    const unheld = bindings.map((binding): PortBinding => ({ ...binding, socket: 'none' }));
    const added = this.#tryPort(key, request, { bindings: unheld, port: port.port });
    if (added instanceof PortTaken) return undefined;
    for (const entry of added)
      entry.except = bound.filter((address) => ipFamily(address) === ipFamily(entry.hostAddress));
    return added;
  }

  /**
   * Reserves one port number on all addresses of `bindings`, or returns the conflict. Throws errors that another number
   * would not avoid.
   */
  #tryPort(
    key: string,
    { protocol, isHeld }: PortRequest,
    { bindings, port }: { bindings: PortBinding[]; port: number },
  ): Entry[] | PortTaken {
    const added: Entry[] = [];
    try {
      for (const binding of bindings)
        added.push(...this.#hold(key, { address: binding.hostAddress, port, protocol }, binding));
      if (isHeld) for (const entry of added) entry.isHeld = isHeld;
      return added;
    } catch (error) {
      for (const entry of added) this.#release(entry);
      if (error instanceof PortTaken) return error;
      throw error;
    }
  }

  /**
   * Reserves a port on one address. Returns no entry if another endpoint of the same container already publishes it to
   * the same container port.
   */
  #hold(key: string, port: HostPort, { address, port: target, socket }: PortBinding): Entry[] {
    const other = this.#table.findOverlap(port);
    if (other !== undefined && other.port === target && this.#isSibling(other, key)) return [];
    if (other !== undefined) throw new PortTaken(port, other.key);
    const { protocol, address: hostAddress, port: hostPort } = port;
    const held = socket === 'none' ? undefined : this.#bind({ ...port, hasBothFamilies: socket === 'both' });
    const id = this.#table.freeId();
    const entry: Entry = { id, protocol, hostAddress, hostPort, address, port: target, key, held };
    this.#table.add(entry);
    return [entry];
  }

  /**
   * Whether an entry belongs to another endpoint of the same container. Docker may request the same ports once per
   * family.
   */
  #isSibling({ key }: Entry, other: string): boolean {
    const { containerId } = this.#options.ownerOf(key);
    return key !== other && containerId !== '' && this.#options.ownerOf(other).containerId === containerId;
  }

  #bind(port: HostPort): Disposable {
    try {
      return this.#options.hold(port);
    } catch (cause) {
      if (!(cause instanceof KernelError)) throw cause;
      if (cause.errno === 'EADDRINUSE') throw new PortTaken(port);
      if (cause.errno === 'EMFILE')
        throw new UserError(
          'PORTS_EXHAUSTED',
          `cannot publish ${hostPortName(port)}: the agent has too many open files`,
          {
            cause,
            hint: 'raise its limit (LimitNOFILE= in its systemd unit): a published port needs two files',
          },
        );
      throw new UserError('HOST_ADDRESS_UNKNOWN', `cannot publish ${hostPortName(port)}`, {
        cause,
        hint: 'specify an address of this host with -p, or none for all addresses',
      });
    }
  }

  /** Returns an error that names the container or process that uses the port. Searches all processes of the host. */
  #explainTaken({ port, key }: PortTaken): UserError {
    const { ownerOf, userOf, serviceOf } = this.#options;
    if (key === undefined) {
      const overlaps = (name: string): boolean =>
        name.startsWith(hostPortName(port)) || hostPortName(port).startsWith(name);
      const service = [...this.#reserved].find(([name]) => overlaps(name))?.[1];
      const process = (): string =>
        userOf(port) ?? userOf({ ...port, address: ANY[6] }) ?? 'a process of the host';
      const user = service === undefined ? process() : serviceOf(service);
      return new UserError('PORT_IN_USE', `${hostPortName(port)} is in use by ${user}`);
    }
    const { containerName } = ownerOf(key);
    const whose = containerName === '' ? 'another container' : `container ${containerName}`;
    return new UserError('PORT_IN_USE', `${hostPortName(port)} is published for ${whose} already`);
  }

  #write(entries: readonly Entry[]): void {
    this.#options.map.setAll(entries.flatMap(mapEntries));
    this.#noteChange(entries);
  }

  /** Deletes the map entries of these ports, and closes their sockets. */
  #unpublishEntries(entries: readonly Entry[]): void {
    this.#options.map.deleteAll(mapKeys(entries).toReversed());
    this.#options.frontends.deleteAll(entries.filter(needsReverseEntry).map(targetKey));
    for (const entry of entries) this.#release(entry);
    this.#noteChange(entries);
  }

  #noteChange(entries: readonly Entry[]): void {
    this.#writeFrontends(entries);
    if (entries.length > 0) this.onChange.emit();
  }

  /** Writes the reverse entries of the endpoints that these ports belong to. Of several ports, the first one counts. */
  #writeFrontends(changed: readonly Entry[]): void {
    const keys = new Set(changed.map(({ key }) => key));
    const entries = [...keys].flatMap((key) => this.#table.of(key).filter(needsReverseEntry).reverse());
    this.#options.frontends.setAll(
      entries.map((entry) => {
        const { hostAddress, hostPort, id } = entry;
        return [targetKey(entry), { address: hostAddress, port: hostPort, id, ...NOT_BALANCED }];
      }),
    );
  }

  #release(entry: Entry): void {
    this.#table.remove(entry);
    entry.held?.[Symbol.dispose]();
  }
}

/** An address of the host, and the container's address and port behind it. */
interface PortBinding {
  hostAddress: string;
  address: string;
  port: number;
  /** Which socket reserves the port: its own, one for both families, or none because another socket already does. */
  socket: 'own' | 'both' | 'none';
}

/**
 * Returns the host addresses for a request, each with the container's address behind it. An IPv6 address of the host
 * leads to the endpoint's IPv4 address if the endpoint has no other.
 * @error PORT_FAMILY A port is to be published on an address whose IP version the container does not have. Either `-p`
 * names an IPv4 address of the host, and the container has only IPv6. Or a service is published on a range or address,
 * as with `weir.publish`, and its network has no subnet of that IP version. Publish on an address of the other version,
 * or enable the missing version on the network.
 */
function ownerBindings({ addresses }: PortOwner, request: PortRequest, hasIpv6: boolean): PortBinding[] {
  const { hostAddress, port, isHeld } = request;
  const wanted = hostAddress === '' ? (hasIpv6 ? [ANY[4], ANY[6]] : [ANY[4]]) : [hostAddress];
  const bindings = wanted.flatMap((frontend) => {
    const family = ipFamily(frontend);
    const ofSameFamily = addresses.find((address) => ipFamily(address) === family);
    const address = ofSameFamily ?? (family === 6 ? addresses[0] : undefined);
    return address === undefined ? [] : [{ hostAddress: frontend, address, port }];
  });
  const sockets = hostAddress === '' && bindings.length === 2 ? (['both', 'none'] as const) : [];
  if (bindings.length > 0)
    return bindings.map((binding, at) => ({ ...binding, socket: isHeld ? 'none' : (sockets[at] ?? 'own') }));
  throw new UserError('PORT_FAMILY', `cannot publish on ${hostAddress}: the container has no IPv4 address`, {
    hint: 'publish on an IPv6 address of the host, or enable IPv4 on the network',
  });
}

function toHostPort({ hostAddress, hostPort, protocol }: PublishedPort): HostPort {
  return { address: hostAddress, port: hostPort, protocol };
}
