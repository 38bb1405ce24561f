/**
 * Looks up the state of Kubernetes that a policy object refers to but does not contain: the backends of Services, the
 * addresses of this host and of pods, and the numbers of named ports. expansion.ts writes these "facts" into the
 * object's rules, which must be rebuilt when a fact changes.
 *
 * To avoid rebuilding all rules, each lookup adds a "topic", such as `service shop/db`, to the caller's set `uses`, and
 * each change adds its topic to `changed`. Only objects that have used a changed topic are rebuilt. An "identity" is
 * the label set of a pod or container; a pod's named ports are among those labels.
 */
import { type Cidr, cidrContains, parseCidr } from '../../../base/core/index.ts';
import {
  NAMED_PORT_PREFIX,
  parseLabel,
  POD_SOURCE,
  podIdentityLabels,
} from '../../../base/identity/index.ts';
import {
  type LabelSelector,
  type Peer,
  podsIn,
  Selector,
  type ServiceSelector,
} from '../../../policy/index.ts';
import type { Collection } from '../client/collection.ts';
import type { EndpointSlice, Service } from '../services/kinds.ts';

const PORT_LABEL = `${POD_SOURCE}:${NAMED_PORT_PREFIX}`;
/** Addresses that every host has. They do not count when checking whether a range contains this host. */
const OF_EVERY_HOST = ['127.0.0.0/8', '::1/128', 'fe80::/10'].map(parseCidr);

export interface FactSources {
  services: Collection<Service>;
  slices: Collection<EndpointSlice>;
  /** The identities of all hosts. */
  identities: () => Iterable<Peer>;
  podSubnets: () => readonly string[];
  hostAddresses: () => readonly string[];
}

export interface Addresses {
  podSubnets: Cidr[];
  /** The addresses of this host, without loopback and IPv6 link-local ones, and without the gateways of pods. */
  host: Cidr[];
}

export interface Backends {
  pods: LabelSelector[];
  addresses: string[];
}

export class Facts {
  /** The topics that have changed. The caller clears it. */
  readonly changed = new Set<string>();
  readonly #sources: FactSources;
  /** The numbers of named ports, by the key of their label. */
  #ports = new Map<string, Set<string>>();
  #addresses: Addresses = { podSubnets: [], host: [] };
  #addressesText = '';
  /** The addresses in EndpointSlices, by Service. Made when it is needed. */
  #endpoints: Map<string, string[]> | undefined;

  constructor(sources: FactSources) {
    this.#sources = sources;
    sources.services.onChange.add((changes) => {
      for (const { key } of changes) this.changed.add('services').add(`service ${key}`);
    });
    sources.slices.onChange.add((changes) => {
      this.#endpoints = undefined;
      for (const { before, now } of changes)
        for (const slice of [before, now]) if (slice) this.changed.add(`endpoints ${slice.service}`);
    });
  }

  /** Reads the addresses of the host and of the pods' network again. */
  readAddresses(): void {
    const [subnets, hostAddresses] = [this.#sources.podSubnets(), this.#sources.hostAddresses()];
    const text = JSON.stringify([subnets, hostAddresses]);
    if (text === this.#addressesText) return;
    const podSubnets = subnets.map(parseCidr);
    const ignored = [...OF_EVERY_HOST, ...podSubnets];
    const host = hostAddresses
      .map(parseCidr)
      .filter((address) => !ignored.some((each) => cidrContains(each, address)));
    this.#addresses = { podSubnets, host };
    this.#addressesText = text;
    this.changed.add('addresses');
  }

  /** Notes the named ports of an identity. */
  addPorts(labels: readonly string[]): void {
    for (const label of labels) {
      if (!label.startsWith(PORT_LABEL)) continue;
      const { key, value } = parseLabel(label);
      const numbers = this.#ports.get(key) ?? new Set();
      if (numbers.has(value)) continue;
      this.#ports.set(key, numbers.add(value));
      this.changed.add(key);
    }
  }

  /** Forgets the numbers of named ports that no identity has any more. */
  prunePorts(): void {
    for (const key of this.#ports.keys()) this.changed.add(key);
    this.#ports = new Map();
    for (const { labels } of this.#sources.identities()) this.addPorts(labels);
  }

  /**
   * Returns the numbers that a named port has in any pod. This method and the following ones add the topics on which
   * their results depend to `uses`.
   */
  numbersOf(key: string, uses: Set<string>): string[] {
    uses.add(key);
    return [...(this.#ports.get(key) ?? [])].toSorted();
  }

  addresses(uses: Set<string>): Addresses {
    uses.add('addresses');
    return this.#addresses;
  }

  /**
   * Returns the backends of the Services that `toServices` selects: a pod selector for each Service that has one, and
   * the addresses in the EndpointSlices of the others.
   */
  backendsOf(selector: ServiceSelector, uses: Set<string>): Backends {
    const backends: Backends = { pods: [], addresses: [] };
    for (const [key, service] of this.#selectedServices(selector, uses)) {
      if (service.selector === undefined) backends.addresses.push(...this.endpointsOf(key, uses));
      else backends.pods.push(podsIn(key.split('/')[0], service.selector));
    }
    return backends;
  }

  /** Returns the addresses in the EndpointSlices of a Service, given as NAMESPACE/NAME. */
  endpointsOf(service: string, uses: Set<string>): string[] {
    uses.add(`endpoints ${service}`);
    this.#endpoints ??= endpointsByService(this.#sources.slices);
    return [...new Set(this.#endpoints.get(service))].toSorted();
  }

  #selectedServices(
    { namespace, name, labels = {} }: ServiceSelector,
    uses: Set<string>,
  ): [string, Service][] {
    const { services } = this.#sources;
    if (namespace !== undefined && name !== undefined) {
      const key = `${namespace}/${name}`;
      const service = services.get(key);
      uses.add(`service ${key}`);
      return service === undefined ? [] : [[key, service]];
    }
    uses.add('services');
    const selector = new Selector(labels);
    return [...services.entries()].filter(([key, service]) => {
      const [ownNamespace, ownName] = key.split('/');
      if ((namespace ?? ownNamespace) !== ownNamespace || (name ?? ownName) !== ownName) return false;
      return selector.matchesLabels(podIdentityLabels(service.labels));
    });
  }
}

function endpointsByService(slices: Collection<EndpointSlice>): Map<string, string[]> {
  const found = new Map<string, string[]>();
  for (const [, { service, endpoints }] of slices.entries())
    found.set(service, [...(found.get(service) ?? []), ...endpoints.map(({ address }) => address)]);
  return found;
}
