/** Keeps all endpoints of this host in memory and in the store. */
import { UserError } from '../../base/core/index.ts';
import type { Records } from './contract.ts';
import {
  endpointAddresses,
  type Endpoint,
  type EndpointRecord,
  ownedBy,
  endpointRecord,
} from './endpoint.ts';
import { macOfAddress } from './mac.ts';
import type { EndpointRequest } from './requests.ts';

const PREFIX = 'endpoints/';

export class EndpointTable {
  readonly #records: Records;
  readonly #now: () => number;
  readonly #byKey = new Map<string, Endpoint>();
  readonly #byAddress = new Map<string, Endpoint>();

  constructor(options: { records: Records; now: () => number }) {
    this.#records = options.records;
    this.#now = options.now;
  }

  async load(): Promise<void> {
    for (const { value } of await this.#records.list(PREFIX)) {
      const record = value as EndpointRecord;
      // Records of older versions have no ports.
      this.#insert({ ...record, ports: record.ports ?? [], touchedAt: this.#now() });
    }
  }

  find(key: string): Endpoint | undefined {
    return this.#byKey.get(key);
  }

  /** Returns an endpoint of this network. Throws UserError ENDPOINT_UNKNOWN. */
  get(key: string, networkId: string): Endpoint {
    const endpoint = this.known(key);
    if (endpoint.networkId === networkId) return endpoint;
    throw unknown(key);
  }

  /** Returns an endpoint. Throws UserError ENDPOINT_UNKNOWN. */
  known(key: string): Endpoint {
    const endpoint = this.#byKey.get(key);
    if (endpoint === undefined) throw unknown(key);
    return endpoint;
  }

  all(): Endpoint[] {
    return [...this.#byKey.values()];
  }

  withAddress(address: string): Endpoint | undefined {
    return this.#byAddress.get(address);
  }

  /** Returns the endpoints that the container in this sandbox uses. */
  members(sandbox: string): Endpoint[] {
    return this.all().filter((endpoint) => endpoint.sandbox === sandbox && endpoint.state === 'joined');
  }

  /** Returns the endpoints that have this one's ports from an earlier start of its container, in another sandbox. */
  formerPublishers({ container, sandbox, ports }: Endpoint): Endpoint[] {
    if (container === undefined || ports.length > 0) return [];
    const isFormer = (other: Endpoint): boolean =>
      other.container?.id === container.id && other.sandbox !== sandbox;
    return this.all().filter((other) => other.ports.length > 0 && isFormer(other));
  }

  /** Adds a new endpoint to the table without storing it. Throws UserError ADDRESS_IN_USE. */
  add(request: EndpointRequest): Endpoint {
    const { endpointId, networkId, mac, addresses } = request;
    const own = endpointAddresses(addresses);
    for (const address of own) this.#requireUnused(address);
    const endpoint: Endpoint = {
      key: endpointId,
      ...ownedBy(request),
      networkId,
      ...addresses,
      mac: mac ?? macOfAddress(own[0] ?? ''),
      state: 'created',
      touchedAt: this.#now(),
      ports: [],
    };
    this.#insert(endpoint);
    return endpoint;
  }

  touch(endpoint: Endpoint, state: Endpoint['state']): void {
    endpoint.state = state;
    endpoint.touchedAt = this.#now();
  }

  /** Returns the milliseconds since the last create, join or leave. */
  idleMs(endpoint: Endpoint): number {
    return this.#now() - endpoint.touchedAt;
  }

  persist(endpoint: Endpoint): Promise<unknown> {
    return this.#records.put(PREFIX + endpoint.key, endpointRecord(endpoint));
  }

  async forget(endpoint: Endpoint): Promise<void> {
    await this.#records.delete(PREFIX + endpoint.key);
    this.#remove(endpoint.key);
  }

  #insert(endpoint: Endpoint): void {
    this.#remove(endpoint.key);
    this.#byKey.set(endpoint.key, endpoint);
    for (const address of endpointAddresses(endpoint)) this.#byAddress.set(address, endpoint);
  }

  #remove(key: string): void {
    const endpoint = this.#byKey.get(key);
    if (endpoint === undefined) return;
    this.#byKey.delete(key);
    for (const address of endpointAddresses(endpoint))
      if (this.#byAddress.get(address) === endpoint) this.#byAddress.delete(address);
  }

  #requireUnused(address: string): void {
    const other = this.withAddress(address);
    if (other === undefined) return;
    const owner =
      other.container === undefined
        ? `endpoint ${other.key.slice(0, 12)}`
        : `container ${other.container.name}`;
    throw new UserError('ADDRESS_IN_USE', `address ${address} is in use by ${owner}`, {
      hint: 'choose another address or none',
    });
  }
}

/**
 * @error ENDPOINT_UNKNOWN Docker uses an endpoint that weir does not know. Start the container again.
 */
function unknown(key: string): UserError {
  return new UserError('ENDPOINT_UNKNOWN', `endpoint ${key.slice(0, 12)} is not known to weir`, {
    hint: 'start the container again',
  });
}
