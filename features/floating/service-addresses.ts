/**
 * Finds and reserves the address on which a service publishes a port with the label `weir.publish`. That is usually a
 * floating address, which moves to another host when one fails. The user defines named pools of them, "ranges", and a
 * stored "reservation" keeps an address for one service.
 *
 * `weir.publish=lan:80:80` gets a free address of the range `lan`. `weir.publish=192.168.1.245:80:80` gets exactly that
 * address, which must be in a range or be an ordinary address of this host.
 *
 * Throughout, `on` is what a published port names before its port numbers: the range in `weir.publish=lan:80:80`, or an
 * address. A reservation is stored under the service's name and the first of its `networks`.
 */
import {
  cidrContains,
  describeError,
  ipFamily,
  HostError,
  type Log,
  parseCidr,
  UserError,
} from '../../base/core/index.ts';
import {
  type FloatingAddresses,
  type FloatingService,
  floatingText,
  RANGE_NAME,
} from '../../network/service/index.ts';
import { spanAddresses, contains, type Range, spanText } from './range.ts';
import { offersFor, type OtherHosts, type Reports } from './reports.ts';
import { addressKey, type Change, type FloatingTable } from './table.ts';

const LOOPBACK = parseCidr('127.0.0.0/8');

export interface ServiceAddressesOptions {
  table: FloatingTable;
  reports: Reports;
  hosts: OtherHosts;
  /** Returns the ordinary addresses of this host. */
  ownAddresses: () => readonly string[];
  log: Log;
}

export class ServiceAddresses implements FloatingAddresses {
  readonly #options: ServiceAddressesOptions;
  /**
   * Addresses that services have asked for explicitly, and whose reservation the shared store has not confirmed yet.
   * `#freeIn` does not give them to other services.
   */
  readonly #unconfirmed = new Set<string>();

  constructor(options: ServiceAddressesOptions) {
    this.#options = options;
  }

  /** Returns the address for `on`, or undefined if there is none yet. `isOfHost` marks an ordinary address of this host. */
  find(service: FloatingService, on: string): { address: string; isOfHost: boolean } | undefined {
    const { table, ownAddresses } = this.#options;
    if (RANGE_NAME.test(on)) {
      const address = this.#reservedIn(table.range(on), service);
      return address === undefined ? undefined : { address, isOfHost: false };
    }
    if (table.rangeOf(on) !== undefined) return { address: on, isOfHost: false };
    return cidrContains(LOOPBACK, on) || ownAddresses().includes(on)
      ? { address: on, isOfHost: true }
      : undefined;
  }

  /**
   * Returns the IP version of the address that a port would get. Throws if there is none, or if another service has the
   * port on another host.
   */
  check(...[service, { on, port, protocol }]: Parameters<FloatingAddresses['check']>): 4 | 6 {
    const address = this.find(service, on)?.address ?? this.#freeIn(this.#rangeNamed(on));
    for (const [host, { ports }] of offersFor(address, this.#options.reports.live())) {
      const other = ports.find((each) => each.port === port && each.protocol === protocol);
      if (other === undefined || (other.service === service.name && service.networks.includes(other.network)))
        continue;
      throw new UserError(
        'PORT_IN_USE',
        `port ${floatingText({ on: address, port })}/${protocol} is published for service ${other.service} on network ${other.network} of host ${host} already`,
      );
    }
    return ipFamily(address);
  }

  /** Reserves an address for a service. It waits for the shared store only if the service needs a new address of a range. */
  async assign(service: FloatingService, on: string): Promise<void> {
    if (this.isReserved(service, on)) return;
    if (RANGE_NAME.test(on)) return this.reserve(service, on);
    this.#unconfirmed.add(on);
    this.reserve(service, on).catch((error: unknown) =>
      this.#options.log.debug('cannot reserve a floating address yet', { reason: describeError(error) }),
    );
  }

  /** Returns whether `on`, a range or an address, needs no further reservation for the service. */
  isReserved(service: FloatingService, on: string): boolean {
    const { table } = this.#options;
    if (!RANGE_NAME.test(on)) return table.rangeOf(on) === undefined || table.reservations.has(on);
    return this.#reservedIn(table.range(on), service) !== undefined;
  }

  /**
   * Reserves the address `on`, or a free one of the range `on`. Rejects with FLOATING_NOT_FOUND, FLOATING_FULL or
   * STORE_UNREACHABLE.
   */
  async reserve(service: FloatingService, on: string): Promise<void> {
    const decide = (): Change[] => {
      if (this.isReserved(service, on)) return [];
      const address = RANGE_NAME.test(on) ? this.#freeIn(this.#rangeNamed(on)) : on;
      return [
        { key: addressKey(address), value: { network: service.networks[0] ?? '', service: service.name } },
      ];
    };
    try {
      await this.#options.table.change(decide);
      this.#unconfirmed.delete(on);
    } catch (cause) {
      if (!(cause instanceof HostError) || cause.code !== 'STORE_UNREACHABLE') throw cause;
      throw new HostError(
        cause.code,
        `service ${service.name} cannot get an address of ${on}: etcd does not answer`,
        {
          retryable: true,
          hint: 'try again later, or name a free address of the range in its place',
        },
      );
    }
  }

  /** Frees an address if it is reserved for the service. Rejects if the shared store is not reachable. */
  release({ name, networks }: FloatingService, address: string): Promise<void> {
    const { table } = this.#options;
    return table.change(() => {
      const { service, network = '' } = table.reservations.get(address) ?? {};
      return service === name && networks.includes(network) ? [{ key: addressKey(address) }] : [];
    });
  }

  isOfOtherHost(on: string): boolean {
    return this.#findOwner(on) !== undefined;
  }

  /** Returns the other host that has this address as an ordinary one. */
  #findOwner(address: string): string | undefined {
    return this.#options.hosts.addresses().find(([, each]) => each === address)?.[0];
  }

  /** Returns the address of a range that is reserved for the service. */
  #reservedIn(range: Range | undefined, { name, networks }: FloatingService): string | undefined {
    if (range === undefined) return undefined;
    for (const [address, { service, network }] of this.#options.table.reservations)
      if (service === name && networks.includes(network) && contains(range, address)) return address;
    return undefined;
  }

  /**
   * @error FLOATING_NOT_FOUND A published port or `weir floating delete` names a range of floating addresses that does
   * not exist. Or a port is published on an address that is neither in a range nor an address of this host, or the
   * address to delete is reserved for no service. `weir floating list --ranges` shows the ranges, and
   * `weir floating add` adds one.
   */
  #rangeNamed(on: string): Range {
    const { table } = this.#options;
    const range = table.range(on);
    if (range !== undefined) return range;
    if (RANGE_NAME.test(on)) throw rangeNotFound(on, table.ranges);
    const owner = this.#findOwner(on);
    const what =
      owner === undefined ? 'neither a floating address nor one of this host' : `an address of host ${owner}`;
    throw new UserError('FLOATING_NOT_FOUND', `${on} is ${what}`, { hint: knownRanges(table.ranges) });
  }

  /**
   * Returns the lowest address that no service has or uses.
   * @error FLOATING_FULL A service needs a floating address, but all addresses of the range are reserved. A service
   * keeps its address while it is stopped. `weir floating list` shows the addresses, and `weir floating delete ADDRESS`
   * releases one that is no longer needed.
   */
  #freeIn(range: Range): string {
    const { table, reports } = this.#options;
    const others = reports.live();
    const isUsed = (address: string): boolean =>
      this.#unconfirmed.has(address) ||
      [...offersFor(address, others).values()].some(({ ports }) => ports.length > 0);
    for (const address of spanAddresses(range))
      if (!table.reservations.has(address) && !isUsed(address)) return address;
    throw new UserError('FLOATING_FULL', `range ${range.name} (${spanText(range)}) has no free address`, {
      hint: 'release that of a former service with `weir floating delete ADDRESS`, or share one by naming it',
    });
  }
}

export function rangeNotFound(name: string, ranges: readonly Range[]): UserError {
  const message = `no range ${JSON.stringify(name.slice(0, 80))} of floating addresses`;
  return new UserError('FLOATING_NOT_FOUND', message, { hint: knownRanges(ranges) });
}

function knownRanges(ranges: readonly Range[]): string {
  if (ranges.length === 0) return 'add a range with `weir floating add`';
  return `ranges: ${ranges.map((range) => `${range.name} ${spanText(range)}`).join(', ')}`;
}
