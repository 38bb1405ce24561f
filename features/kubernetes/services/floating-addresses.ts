/**
 * Gives Kubernetes Services of the type LoadBalancer an external address without a cloud provider. They get a floating
 * address: one from a pool ("range") of `weir floating add`, which moves to another host when one fails. A Service
 * requests it with the annotation `weir.floating`, or with `loadBalancerClass: weir/RANGE`.
 *
 * To "settle" a Service is to reserve the addresses that it requests, write them to its status, and release those that
 * it no longer requests. Below, `key` is a Service's NAMESPACE/NAME, and `on` is one request: a range's name, or an
 * address.
 */
import { isDeepStrictEqual } from 'node:util';
import { type api, describeError, ipFamily, splitList, tryAddress } from '../../../base/core/index.ts';
import { POD_NETWORK } from '../../../base/identity/index.ts';
import type { FloatingService } from '../../../network/service/index.ts';
import type { Collection } from '../client/collection.ts';
import type { View } from '../client/view.ts';
import type { Service } from './kinds.ts';
import type { Problems } from './problems.ts';

/** The prefix of a range's name in `loadBalancerClass`. */
const CLASS_PREFIX = 'weir/';

export interface FloatingRanges {
  table: {
    readonly ranges: readonly api.FloatingRange[];
    readonly reservations: ReadonlyMap<string, { network: string; service: string }>;
    rangeOf(address: string): api.FloatingRange | undefined;
    compare(): Promise<void>;
  };
  addresses: {
    reserve(service: FloatingService, on: string): Promise<void>;
    release(service: FloatingService, address: string): Promise<void>;
  };
}

export interface FloatingAddressesOptions extends FloatingRanges {
  services: Collection<Service>;
  view: Pick<View, 'request'>;
  problems: Problems;
}

export function floatingService(key: string): FloatingService {
  return { name: key, networks: [POD_NETWORK] };
}

/**
 * Returns the floating addresses that a Service requests, each as the name of a range or as one address. The annotation
 * `weir.floating` takes precedence over the range in `loadBalancerClass`.
 */
export function wishedAddresses(service: Service | undefined): string[] {
  const { class: given = CLASS_PREFIX, floating } = service?.loadBalancer ?? {};
  if (!given.startsWith(CLASS_PREFIX) || service?.hasOtherProxy) return [];
  return splitList(floating ?? given.slice(CLASS_PREFIX.length)).map((on) => tryAddress(on) ?? on);
}

export class FloatingAddresses {
  readonly #options: FloatingAddressesOptions;
  /** The Services that want an address, or did so at the last `settle`. */
  readonly #keys = new Set<string>();

  constructor(options: FloatingAddressesOptions) {
    this.#options = options;
  }

  /** Returns the addresses that a Service has now; undefined if it wants none. */
  of(key: string, service: Service | undefined): string[] | undefined {
    const requests = wishedAddresses(service);
    if (requests.length === 0) return undefined;
    this.#keys.add(key);
    return [...new Set(requests.flatMap((on) => this.#find(key, on) ?? []))];
  }

  /**
   * Returns the Services that need `settle`, because their addresses or status are wrong. Also clears the problems of
   * the others.
   */
  pending(): string[] {
    const { table, services, problems } = this.#options;
    // Only Kubernetes' Services have a slash in their names. Their reservations also show Services that were deleted.
    const reserved = [...table.reservations.values()].flatMap(({ network, service }) =>
      network === POD_NETWORK && service.includes('/') ? service : [],
    );
    return [...new Set([...this.#keys, ...reserved])].filter((key) => {
      const service = services.get(key);
      if (!this.#isSettled(key, service)) return true;
      problems.set(key, service, []);
      if (wishedAddresses(service).length === 0) this.#keys.delete(key);
      return false;
    });
  }

  /**
   * Reserves and releases a Service's addresses, and writes its status. Fetches the Service first, because this node's
   * view may be old. Never rejects.
   */
  async settle(key: string): Promise<void> {
    const { table, services, addresses, problems } = this.#options;
    const reasons: string[] = [];
    try {
      await table.compare();
      const service = await services.fetch(key);
      for (const on of wishedAddresses(service))
        await this.#reserve(key, service, on).catch((error: unknown) => reasons.push(describeError(error)));
      if (!this.#hasStatus(key, service)) await this.#writeStatus(key, service);
      for (const address of this.#unwanted(key, service))
        await addresses.release(floatingService(key), address);
    } catch (error) {
      reasons.push(`cannot update its floating address: ${describeError(error)}`);
    }
    problems.set(key, services.get(key), reasons);
  }

  async #reserve(key: string, service: Service | undefined, on: string): Promise<void> {
    const { table, addresses } = this.#options;
    if (this.#find(key, on) !== undefined) return;
    const range = tryAddress(on) ? table.rangeOf(on) : table.ranges.find(({ name }) => name === on);
    if (range === undefined)
      throw new Error(
        `${JSON.stringify(on.slice(0, 80))} is neither a range of \`weir floating add\` nor in one`,
      );
    const family = ipFamily(range.first);
    if (!service?.clusterIps.map(ipFamily).includes(family))
      throw new Error(`${on} is for IPv${family}, which ipFamilies lacks`);
    await addresses.reserve(floatingService(key), on);
    if (this.#find(key, on) === undefined)
      throw new Error(`the floating address ${on} belongs to service ${table.reservations.get(on)?.service}`);
  }

  /** Writes a Service's status. The UID in the patch prevents changing a new Service with the same name. */
  async #writeStatus(key: string, service: Service | undefined): Promise<void> {
    const [namespace, name] = key.split('/');
    const ingress = (this.of(key, service) ?? []).map((ip) => ({ ip, ipMode: 'VIP' }));
    const patch = { metadata: { uid: service?.uid }, status: { loadBalancer: { ingress } } };
    await this.#options.view.request(
      'PATCH',
      `/api/v1/namespaces/${namespace}/services/${name}/status`,
      patch,
    );
  }

  #isSettled(key: string, service: Service | undefined): boolean {
    const hasAll = wishedAddresses(service).every((on) => this.#find(key, on) !== undefined);
    return hasAll && this.#unwanted(key, service).length === 0 && this.#hasStatus(key, service);
  }

  /**
   * Returns whether a Service's status is correct. If it requests no address, its status belongs to other controllers,
   * and must only not show one that weir has reserved for it.
   */
  #hasStatus(key: string, service: Service | undefined): boolean {
    const { addresses: shown = [], hasOthers = false } = service?.loadBalancer ?? {};
    const assigned = this.of(key, service);
    if (assigned === undefined) return !this.#reserved(key).some((address) => shown.includes(address));
    return !hasOthers && isDeepStrictEqual(shown, assigned);
  }

  #unwanted(key: string, service: Service | undefined): string[] {
    const assigned = this.of(key, service) ?? [];
    return this.#reserved(key).filter((address) => !assigned.includes(address));
  }

  /** Returns the Service's reserved address that satisfies the request `on`; undefined if it has none. */
  #find(key: string, on: string): string | undefined {
    return this.#reserved(key).find(
      (address) => address === on || this.#options.table.rangeOf(address)?.name === on,
    );
  }

  #reserved(key: string): string[] {
    const found: string[] = [];
    for (const [address, { network, service }] of this.#options.table.reservations)
      if (service === key && network === POD_NETWORK) found.push(address);
    return found;
  }
}
