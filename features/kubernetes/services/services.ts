/**
 * Implements Kubernetes' Services, as kube-proxy does: keeps the datapath's load balancer equal to the Services in the
 * "view", this host's cache of the API server (../client/view.ts). For each changed Service, plan.ts computes its
 * ports, and balancer-writer.ts writes them. The work for a change does not depend on the number of Services.
 *
 * Three more methods write Services without such a change. `restore` writes all of them when the agent starts. `review`
 * does so again when the addresses of hosts or networks (`AddressFacts`) have changed. `retry` runs periodically, and
 * writes only those that have failed or may be outdated.
 *
 * A Service of the type LoadBalancer can get a floating address, which moves between hosts. floating-addresses.ts
 * reserves one for it.
 */
import { type api, describeError, ipFamily, Listeners, type Log } from '../../../base/core/index.ts';
import { POD_NETWORK } from '../../../base/identity/index.ts';
import type { BalancedPort, Balancer } from '../../../network/datapath/index.ts';
import type { FloatingFrontend } from '../../../network/service/index.ts';
import type { Change, Collection } from '../client/collection.ts';
import type { View } from '../client/view.ts';
import { NODES } from '../install/nodes.ts';
import { Addresses, type AddressFacts } from './addresses.ts';
import { type BackendSources, type Candidate, listCandidates } from './backends.ts';
import { BalancerWriter } from './balancer-writer.ts';
import { Claims } from './claims.ts';
import {
  FloatingAddresses,
  type FloatingRanges,
  floatingService,
  wishedAddresses,
} from './floating-addresses.ts';
import { HealthPorts, NodeHealth } from './health.ts';
import { ENDPOINT_SLICES, type EndpointSlice, type Service, SERVICES } from './kinds.ts';
import { NOTHING, type Plan, planService, type PlanSources, portKey, type Subject } from './plan.ts';
import { Problems } from './problems.ts';

/** The number of Services that one `retry` handles, which limits its work while a map is full. */
const MAX_RETRIES = 200;
const PROTOCOLS = { tcp: 'TCP', udp: 'UDP', sctp: 'SCTP' } as const;

/**
 * The three inherited functions test this host: whether a container has an address (`hasContainer`), and whether a port
 * of one of the host's addresses is unused (`isFree`) or bound by a process (`isBound`).
 */
export interface ServicesOptions extends Pick<PlanSources, 'hasContainer' | 'isFree' | 'isBound'> {
  view: Pick<View, 'watch' | 'event' | 'request'>;
  /** The name of this node. Undefined on a host that is not a node, which serves only ClusterIPs. */
  nodeName: string | undefined;
  balancer: Pick<Balancer, 'set' | 'remove' | 'list'>;
  floating: FloatingRanges;
  log: Log;
}

export class Services {
  /** Called after Services with floating addresses have changed, but not by `restore`. */
  readonly onFloating = new Listeners();
  readonly floating: FloatingAddresses;
  readonly health = new HealthPorts();
  /** The server for probes of this node; undefined on a host that is not a node. */
  readonly nodeHealth: NodeHealth | undefined;
  readonly #options: ServicesOptions;
  readonly #services: Collection<Service>;
  readonly #slices: Collection<EndpointSlice>;
  /** The keys of the slices of each Service. */
  readonly #slicesOf = new Map<string, string[]>();
  /** Decides which Service gets an address that several of them list. */
  readonly #claims = new Claims((key) => this.#services.get(key));
  readonly #writer: BalancerWriter;
  readonly #problems: Record<'ports' | 'floating', Problems>;
  /** The Services that `retry` plans again: they have failed, or depend on this host's containers or sockets. */
  readonly #toRetry = new Set<string>();
  /** The Services that request a floating address. */
  readonly #withFloating = new Set<string>();
  /** The inputs for planning; undefined before `restore` and after `close`. */
  #sources: PlanSources | undefined;

  constructor(options: ServicesOptions) {
    this.#options = options;
    const { view, nodeName, log } = options;
    const services = (this.#services = view.watch(SERVICES));
    this.#slices = view.watch(ENDPOINT_SLICES);
    if (nodeName !== undefined) {
      const nodes = view.watch(NODES);
      this.nodeHealth = new NodeHealth(() => ({
        healthy: this.isKnown,
        nodeEligible: nodes.get(nodeName)?.isLeaving !== true,
      }));
    }
    this.#writer = new BalancerWriter(options.balancer);
    const problemsOf = (reason: string): Problems =>
      new Problems({ view: nodeName === undefined ? undefined : view, reason, log });
    this.#problems = { ports: problemsOf('ServiceNotInForce'), floating: problemsOf('NoFloatingAddress') };
    this.floating = new FloatingAddresses({
      ...options.floating,
      services,
      view,
      problems: this.#problems.floating,
    });
    for (const [key, now] of services.entries()) this.#claims.change(key, undefined, now);
    for (const [key, now] of this.#slices.entries()) this.#noteSlice({ key, now });
    services.onChange.add((changes) =>
      this.#update(changes.flatMap(({ key, before, now }) => this.#claims.change(key, before, now))),
    );
    this.#slices.onChange.add((changes) =>
      this.#update(changes.flatMap((change) => this.#noteSlice(change))),
    );
    this.health.onChange.add((key) => this.#update([key]));
  }

  /** Writes all Services when the agent starts. Returns the errors of the balancer. */
  restore(facts: AddressFacts): unknown[] {
    this.#useFacts(facts);
    return this.#write(this.#allKeys());
  }

  /** Checks all Services again. Call it after addresses of hosts, networks or floating ranges have changed. */
  review(facts: AddressFacts): void {
    this.#useFacts(facts);
    this.#update(this.#allKeys());
  }

  /**
   * Plans the Services with floating addresses again. Call it after a floating address was reserved for a Service, or
   * released.
   */
  reviewFloating(): void {
    this.#update(this.#withFloating);
  }

  /**
   * Writes the Services again that were refused, or whose backends may have moved. Each call continues with the next
   * batch.
   */
  retry(): void {
    this.#update([...this.#toRetry].slice(0, MAX_RETRIES));
  }

  /** Stops following the view. The Services stay in force. */
  close(): void {
    this.#sources = undefined;
    this.health.close();
    this.nodeHealth?.close();
  }

  get isKnown(): boolean {
    return this.#services.isKnown && this.#slices.isKnown;
  }

  has(key: string): boolean {
    return this.#services.get(key) !== undefined;
  }

  /** Returns the NAMESPACE/NAME of the Service that is served at an address. */
  serviceAt(address: string): string | undefined {
    const key = this.#claims.serviceAt(address);
    const ports = this.#writer.written.get(key ?? '') ?? [];
    const isServed = ports.some(
      ({ addresses, external = [], floating = [] }) =>
        addresses.includes(address) || [...external, ...floating].some((each) => each.address === address),
    );
    return isServed ? key : undefined;
  }

  list(): api.Service[] {
    const ids = new Map(this.#options.balancer.list().map(({ key, id }) => [key, id]));
    return [...this.#writer.written.keys()].toSorted().flatMap((key) => {
      const [subject, written = []] = [this.#findSubject(key), this.#writer.written.get(key)];
      return subject && this.#sources ? serviceViews(subject, { written, ids }, this.#sources) : [];
    });
  }

  floatingFrontends(): FloatingFrontend[] {
    return [...this.#withFloating].flatMap((key) =>
      listFloatingFrontends(key, this.#writer.written.get(key) ?? []),
    );
  }

  status(): api.Component {
    if (!this.isKnown)
      return { state: 'warning', message: 'waiting for Services and EndpointSlices of the API server' };
    const problems = Object.values(this.#problems).flatMap((each) => each.list());
    if (this.nodeHealth?.problem !== undefined) problems.push(this.nodeHealth.problem);
    const { size } = this.#writer.written;
    const message = [`${size} ${size === 1 ? 'Service' : 'Services'}`, ...problems].join('; ');
    return { state: problems.length > 0 ? 'warning' : 'ok', message };
  }

  #useFacts(facts: AddressFacts): void {
    const { nodeName, hasContainer, isFree, isBound, floating } = this.#options;
    this.#sources = {
      nodeName,
      hasContainer,
      isFree,
      isBound,
      addresses: new Addresses(facts),
      claims: this.#claims,
      server: facts.server,
      trustedNamespaces: facts.trustedNamespaces,
      isFloating: (address) => floating.table.rangeOf(address) !== undefined,
      floatingOf: (key, service) => this.floating.of(key, service),
    };
  }

  #allKeys(): string[] {
    return Array.from(this.#services.entries(), ([key]) => key);
  }

  /** Updates the index of slices. Returns the Services that the slice belongs or belonged to. */
  #noteSlice({ key, before, now }: Change<EndpointSlice>): string[] {
    const services = [...new Set([before?.service, now?.service])].flatMap((service) => service || []);
    for (const service of services) {
      const others = (this.#slicesOf.get(service) ?? []).filter((other) => other !== key);
      const keys = service === now?.service ? [...others, key] : others;
      if (keys.length === 0) this.#slicesOf.delete(service);
      else this.#slicesOf.set(service, keys);
    }
    return services;
  }

  #findSubject(key: string): Subject | undefined {
    const service = this.#services.get(key);
    const slices = (this.#slicesOf.get(key) ?? []).flatMap((slice) => this.#slices.get(slice) ?? []);
    return service && { key, service, slices };
  }

  #update(changed: Iterable<string>): void {
    const keys = [...new Set(changed)];
    const hasFloating = (): boolean => keys.some((key) => this.#withFloating.has(key));
    const hadFloating = hasFloating();
    this.#write(keys);
    if (hadFloating || hasFloating()) this.onFloating.emit();
  }

  #write(keys: readonly string[]): unknown[] {
    const sources = this.#sources;
    if (sources === undefined) return [];
    // All Services release their old frontends before any gets new ones, because a frontend may move between them.
    const plans = keys.map((key) => ({ key, ...this.#prepare(key, sources) }));
    return plans.flatMap(({ key, plan, errors }) => this.#apply(key, plan, errors));
  }

  /** Plans one Service. Returns errors instead of throwing them, because they must not end the batch. */
  #prepare(key: string, sources: PlanSources): { plan: Plan; errors: unknown[] } {
    try {
      const subject = this.#findSubject(key);
      const plan = subject === undefined ? NOTHING : planService(subject, sources);
      this.#writer.release(key, plan.ports);
      return { plan, errors: [] };
    } catch (error) {
      return { plan: NOTHING, errors: [error] };
    }
  }

  #apply(key: string, plan: Plan, earlier: readonly unknown[]): unknown[] {
    const service = this.#services.get(key);
    const errors = [...earlier, ...this.#writer.write(key, plan.ports)];
    this.health.set(key, plan.health);
    const failures = [errors.map((error) => describeError(error)), this.health.problemOf(key) ?? []].flat();
    this.#problems.ports.set(key, service, [...plan.problems, ...failures]);
    // Deleting and adding again moves the key to the end, so that `retry` takes the Services in turn.
    this.#toRetry.delete(key);
    if (failures.length > 0 || plan.isVolatile) this.#toRetry.add(key);
    if (wishedAddresses(service).length > 0 && this.#options.nodeName !== undefined)
      this.#withFloating.add(key);
    else this.#withFloating.delete(key);
    return errors;
  }
}

// The rest of this file converts Services to the formats of weir's API and of features/floating.

/** Returns one item for each port of a Service that is in force. `ids` has the numbers of the balancer's ports. */
export function serviceViews(
  subject: Subject,
  { written, ids }: { written: readonly BalancedPort[]; ids: ReadonlyMap<string, number> },
  sources: BackendSources,
): api.Service[] {
  return subject.service.ports.flatMap((port) => {
    const prefix = portKey(subject.key, port);
    const parts = written
      .filter(({ key }) => key.startsWith(prefix))
      .toSorted((a, b) => a.key.length - b.key.length);
    if (parts[0] === undefined) return [];
    const [protocol, addresses] = [PROTOCOLS[port.protocol], parts.flatMap((part) => part.addresses)];
    const floating = parts
      .flatMap((part) => [part.external ?? [], part.floating ?? []].flat())
      .map((each) => ({ address: each.address, port: each.port }));
    const used = new Set(parts.flatMap(({ backends }) => backends.map(({ address }) => address)));
    return {
      id: ids.get(parts[0].key) ?? 0,
      name: subject.key,
      protocol,
      network: POD_NETWORK,
      origin: ['kubernetes'],
      frontend: { address: addresses[0] ?? '', port: port.port, protocol },
      backends: listCandidates(subject, port, sources).map((each) =>
        backendView(each, used.has(each.address)),
      ),
      // this field and the next four do not apply to Kubernetes, and stay empty
      containerId: '',
      containerName: '',
      endpoint: 0,
      project: '',
      service: '',
      addresses,
      names: [],
      hostPorts: parts.flatMap(({ hostPorts }) => hostPorts),
      ...(floating.length > 0 && { floating }),
      affinitySeconds: parts[0].affinitySeconds,
    };
  });
}

function backendView(candidate: Candidate, isUsed: boolean): api.ServiceBackend {
  const { address, port, pod = '', node = '', state = 'ready', location, isLocal } = candidate;
  // The state to show if the balancer does not use this backend. Even a ready endpoint can be unused, for example one
  // on another node with `internalTrafficPolicy: Local`. It gets no new connections, so it is shown as `draining`.
  const unused = ({ ready: 'draining', terminating: 'stopping', unready: 'unhealthy' } as const)[state];
  const remote = location === 'container' && !isLocal;
  return {
    address,
    port,
    container: pod,
    node,
    ...(remote && { remote }),
    state: isUsed ? 'healthy' : unused,
    weight: 1,
  };
}

export function listFloatingFrontends(key: string, written: readonly BalancedPort[]): FloatingFrontend[] {
  return written.flatMap(({ floating = [], protocol, backends, outsideBackends = backends }) =>
    floating.flatMap(({ address, port }) => {
      const hasBackend = outsideBackends.some((backend) => ipFamily(backend.address) === ipFamily(address));
      return protocol === 'icmp'
        ? []
        : { address, port, protocol, service: floatingService(key), hasBackend };
    }),
  );
}
