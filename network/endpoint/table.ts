/**
 * Keeps all endpoints of this host, which are the interfaces of containers on weir networks. They are in the store, so
 * that the agent can restore them after a restart, and in memory, with indexes by address, container, label and
 * sandbox. A sandbox, Docker's word for a network namespace, is identified by its path.
 *
 * ../datapath/endpoint/table.ts has the endpoints' state in the kernel.
 */
import { Groups, UserError } from '../../base/core/index.ts';
import type { Container, Records } from './contract.ts';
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
/** The endpoints on Docker's own bridges. */
export const BRIDGED_PREFIX = 'bridges/endpoints/';

function recordKey({ key, port }: Endpoint): string {
  return (port ? BRIDGED_PREFIX : PREFIX) + key;
}

export class EndpointTable {
  readonly #records: Records;
  readonly #now: () => number;
  readonly #byKey = new Map<string, Endpoint>();
  readonly #byAddress = new Map<string, Endpoint>();
  readonly #bySandbox = new Groups<string, Endpoint>();
  readonly #byContainer = new Groups<string, Endpoint>();
  readonly #byName = new Groups<string, Endpoint>();
  readonly #withoutContainer = new Set<Endpoint>();
  /** The endpoints whose container has a label, for each label that `withLabel` was called with. */
  readonly #byLabel = new Map<string, Set<Endpoint>>();
  /** Numbers that give the order of `all`. */
  readonly #order = new WeakMap<Endpoint, number>();
  #inserted = 0;

  constructor(options: { records: Records; now: () => number }) {
    this.#records = options.records;
    this.#now = options.now;
  }

  async load(): Promise<void> {
    const lists = await Promise.all([PREFIX, BRIDGED_PREFIX].map((prefix) => this.#records.list(prefix)));
    for (const { value } of lists.flat())
      this.#insert({ ...(value as EndpointRecord), touchedAt: this.#now() });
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
    return this.#inOrder(this.#bySandbox.get(sandbox).filter(({ state }) => state === 'joined'));
  }

  /** Returns the keys of the endpoints in a sandbox, in any state. */
  keysIn(sandbox: string): string[] {
    return this.#bySandbox.get(sandbox).map(({ key }) => key);
  }

  /** Returns the endpoints of a container, in any state. */
  ofContainer(id: string): Endpoint[] {
    return this.#inOrder(this.#byContainer.get(id));
  }

  /** Returns the endpoints of the containers with these names, in any state. */
  withNames(names: readonly string[]): Endpoint[] {
    return this.#inOrder(names.flatMap((name) => this.#byName.get(name)));
  }

  /** Returns the endpoints whose container is not known yet. */
  withoutContainer(): Endpoint[] {
    return [...this.#withoutContainer];
  }

  /** Returns the endpoints whose container has a label. Only the first call for a label visits all. */
  withLabel(label: string): Endpoint[] {
    const found = this.#byLabel.get(label) ?? new Set(this.all().filter((each) => hasLabel(each, label)));
    this.#byLabel.set(label, found);
    return this.#inOrder([...found]);
  }

  /** Sets or clears the sandbox of an endpoint, which must be in the table. */
  setSandbox(endpoint: Endpoint, sandbox: string | undefined): void {
    this.#bySandbox.delete(endpoint.sandbox, endpoint);
    this.#bySandbox.add(sandbox, endpoint);
    Object.assign(endpoint, { sandbox });
    if (sandbox === undefined) Reflect.deleteProperty(endpoint, 'sandbox');
  }

  /** Sets the container of an endpoint, which must be in the table. */
  setContainer(endpoint: Endpoint, container: Container): void {
    this.#byContainer.delete(endpoint.container?.id, endpoint);
    this.#byContainer.add(container.id, endpoint);
    this.#byName.delete(endpoint.container?.name, endpoint);
    this.#byName.add(container.name, endpoint);
    this.#withoutContainer.delete(endpoint);
    Object.assign(endpoint, { container });
    this.#noteLabels(endpoint);
  }

  /**
   * Returns the endpoints from an earlier start of the same container that still have published ports. They are in
   * another sandbox, and would block these ports for the new endpoint.
   */
  formerPublishers({ container, sandbox, ports }: Endpoint): Endpoint[] {
    if (container === undefined || ports.length > 0) return [];
    return this.ofContainer(container.id).filter(
      (other) => other.ports.length > 0 && other.sandbox !== sandbox,
    );
  }

  /** Adds a new endpoint to the table without storing it. Throws UserError ADDRESS_IN_USE. */
  add(request: EndpointRequest): Endpoint {
    const { endpointId, networkId, mac, addresses } = request;
    const own = endpointAddresses(addresses);
    for (const address of own) this.#requireUnused(address);
    const endpoint: Endpoint = {
      key: endpointId,
      ...ownedBy(request),
      ...(request.port && { port: request.port }),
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

  /** Sets the state of an endpoint, and restarts the time that `idleMs` returns. */
  touch(endpoint: Endpoint, state: Endpoint['state']): void {
    endpoint.state = state;
    endpoint.touchedAt = this.#now();
  }

  /** Returns the milliseconds since the last create, join or leave. */
  idleMs(endpoint: Endpoint): number {
    return this.#now() - endpoint.touchedAt;
  }

  persist(endpoint: Endpoint): Promise<unknown> {
    return this.#records.put(recordKey(endpoint), endpointRecord(endpoint));
  }

  async forget(endpoint: Endpoint): Promise<void> {
    await this.#records.delete(recordKey(endpoint));
    this.#remove(endpoint.key);
  }

  #noteLabels(endpoint: Endpoint): void {
    const exists = this.#byKey.get(endpoint.key) === endpoint;
    for (const [label, found] of this.#byLabel)
      if (exists && hasLabel(endpoint, label)) found.add(endpoint);
      else found.delete(endpoint);
  }

  #inOrder(endpoints: Endpoint[]): Endpoint[] {
    return endpoints.toSorted((a, b) => (this.#order.get(a) ?? 0) - (this.#order.get(b) ?? 0));
  }

  #insert(endpoint: Endpoint): void {
    this.#remove(endpoint.key);
    this.#order.set(endpoint, ++this.#inserted);
    this.#bySandbox.add(endpoint.sandbox, endpoint);
    this.#byContainer.add(endpoint.container?.id, endpoint);
    this.#byName.add(endpoint.container?.name, endpoint);
    if (endpoint.container === undefined) this.#withoutContainer.add(endpoint);
    this.#byKey.set(endpoint.key, endpoint);
    this.#noteLabels(endpoint);
    for (const address of endpointAddresses(endpoint)) this.#byAddress.set(address, endpoint);
  }

  #remove(key: string): void {
    const endpoint = this.#byKey.get(key);
    if (endpoint === undefined) return;
    this.#byKey.delete(key);
    this.#noteLabels(endpoint);
    this.#bySandbox.delete(endpoint.sandbox, endpoint);
    this.#byContainer.delete(endpoint.container?.id, endpoint);
    this.#byName.delete(endpoint.container?.name, endpoint);
    this.#withoutContainer.delete(endpoint);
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

function hasLabel({ container }: Endpoint, label: string): boolean {
  return container?.labels[label] !== undefined;
}

/**
 * @error ENDPOINT_UNKNOWN Docker or another runtime refers to an endpoint that weir has no record of. Start the
 * container again, which creates a new endpoint.
 */
function unknown(key: string): UserError {
  return new UserError('ENDPOINT_UNKNOWN', `endpoint ${key.slice(0, 12)} is not known to weir`, {
    hint: 'start the container again',
  });
}
