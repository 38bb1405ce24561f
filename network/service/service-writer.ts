/**
 * Makes services work: writes them to the load balancer in the datapath, and their names to its DNS map. For each
 * service, this file combines the stored addresses (`known`), the ports and backends that labels and commands ask for
 * now (`declared`), and the health of those backends (`states`). The registry (registry.ts) calls it after each change.
 *
 * It also lists the result for `weir service list`, and the ports that could not be published for `weir status`. A host
 * port is published on all addresses of the host, and a `floating` one on a single address.
 */
import { describeError, type Log } from '../../base/core/index.ts';
import type { BackendStates } from './backend-states.ts';
import type { Balancer, FloatingAddresses, Names, Networks, PortProtocol } from './contract.ts';
import type { Declarations } from './declarations.ts';
import { FloatingPorts } from './floating-ports.ts';
import type { KnownService, KnownServices } from './known-services.ts';
import { isSamePort } from './peer-ports.ts';
import { PortWriter } from './port-writer.ts';
import {
  balancedPort,
  isOfOtherHosts,
  pingPort,
  portKey,
  serviceInPortKey,
  type ServicePort,
} from './service-port.ts';
import { serviceKey, type ServiceRef } from './sources/source.ts';
import { serviceNames, type ServiceView, serviceView } from './view.ts';
import { describeService } from './describe-service.ts';

export interface ServiceWriterOptions {
  known: KnownServices;
  declared: Declarations;
  states: BackendStates;
  networks: Networks;
  balancer: Balancer;
  names: Names;
  floating: FloatingAddresses;
  log: Log;
  /** Whether all containers have joined after the start of the agent. Until then, the former backends stay in force. */
  isOpen: () => boolean;
}

export class ServiceWriter {
  readonly floating: FloatingPorts;
  readonly #options: ServiceWriterOptions;
  readonly #ports: PortWriter;

  constructor(options: ServiceWriterOptions) {
    this.#options = options;
    this.#ports = new PortWriter(options);
    this.floating = new FloatingPorts({
      addresses: options.floating,
      networks: options.networks,
      members: options.declared.members,
      ports: this.#ports,
      update: (service) => this.update(service),
    });
  }

  /** Returns the key of the service port that a host port leads to. */
  ownerOf(...hostPort: Parameters<PortWriter['ownerOf']>): string | undefined {
    return this.#ports.ownerOf(...hostPort);
  }

  /** Writes all services for the first time. Throws HostError MAP_FULL if a map is too small. */
  start(): void {
    this.#ports.isStarting = true;
    // The first service to claim a host port gets it, so those that only other hosts declare are written last.
    const rank = (service: ServiceRef): number => Number(this.#servicePorts(service).every(isOfOtherHosts));
    for (const service of this.#options.known.all().toSorted((a, b) => rank(a) - rank(b)))
      this.update(service);
    this.#ports.isStarting = false;
    this.floating.onChange.emit();
  }

  /** Writes a service as it is declared now. See `PortWriter.write` for `isStrict`. */
  update(ref: ServiceRef, isStrict = false): void {
    const { known, isOpen } = this.#options;
    const service = known.find(serviceKey(ref));
    if (isOpen() && service !== undefined) this.#writePorts(service, this.#servicePorts(service), isStrict);
  }

  /** Frees a host port if only containers of other hosts declare it. `publishAgain` takes it back if it is still free. */
  release(hostPort: number, protocol: PortProtocol): void {
    const key = this.#ports.ownerOf(hostPort, protocol);
    const service = this.#options.known.find(serviceInPortKey(key ?? ''));
    if (service === undefined) return;
    const without = (port: ServicePort): ServicePort =>
      portKey(service, port) === key && isOfOtherHosts(port)
        ? { ...port, publish: port.publish.filter((each) => each !== hostPort) }
        : port;
    this.#writePorts(service, this.#servicePorts(service).map(without), false);
  }

  remove(service: ServiceRef): void {
    const hadFloating = this.floating.set(service, []);
    this.#write(serviceKey(service), [], false);
    if (hadFloating) this.floating.onChange.emit();
  }

  updateNames(): void {
    const { known, networks, names, log, isOpen } = this.#options;
    if (!isOpen()) return;
    try {
      names.set(serviceNames(known.all(), networks));
    } catch (error) {
      log.error('cannot update the names of services', { reason: describeError(error) });
    }
  }

  /** Returns why services are not reachable by host ports that they declare. */
  unpublished(): { service: string; reason: string }[] {
    const displaced = this.#options.known.all().flatMap((service) => this.#displaced(service));
    return [...this.#ports.refused, ...displaced, ...this.floating.problems()].map(([key, reasons]) => ({
      service: this.textOf(key),
      reason: reasons.join(', '),
    }));
  }

  /**
   * Returns the ports of a service that are not published on this host because a service with another name has the host
   * port, each with the reason. This concerns only ports that containers of other hosts declare.
   */
  #displaced(service: ServiceRef): [key: string, reasons: string[]][] {
    return this.#servicePorts(service)
      .filter(isOfOtherHosts)
      .flatMap((port) =>
        port.publish.flatMap((hostPort): [string, string[]][] => {
          const owner = this.#ports.ownerOf(hostPort, port.protocol);
          if (owner === undefined || serviceInPortKey(owner).endsWith(`/${service.name}`)) return [];
          const reason = `port ${hostPort}/${port.protocol} is published for ${this.textOf(owner)}`;
          return [[portKey(service, port), [reason]]];
        }),
      );
  }

  /** Whether all host ports that a service declares lead to it. */
  isComplete(service: ServiceRef): boolean {
    return (
      this.floating.isComplete(service) &&
      this.#servicePorts(service).every(
        (port) =>
          port.publish.length === this.#ports.publishedOf(serviceKey(service), portKey(service, port)).length,
      )
    );
  }

  /** Tries again to publish services on host ports that were taken. */
  publishAgain(): void {
    const refused = new Set([...this.#ports.refused.keys()].map(serviceInPortKey));
    for (const service of this.#options.known.all())
      if (refused.has(serviceKey(service)) || !this.isComplete(service)) this.update(service);
  }

  /** Returns "service web on network shop" for the key of a port. */
  textOf(portOfService: string): string {
    return describeService(portOfService, this.#options.networks);
  }

  /** Returns one item for each port of each service. */
  list(): ServiceView[] {
    const { known, declared, states, networks, balancer } = this.#options;
    const ids = new Map(balancer.list().map(({ key, id }) => [key, id]));
    return known.all().flatMap((service) => {
      const network = networks.find(service.networkId);
      const members = declared.members.onNetwork(service.networkId);
      return this.#servicePorts(service).map((port) => {
        const key = portKey(service, port);
        const publish = this.#ports.publishedOf(serviceKey(service), key);
        const { floating = [], bound = [] } = this.#ports.writtenOf(key) ?? {};
        const view = serviceView(
          { id: ids.get(key) ?? 0, service, port: { ...port, publish }, network, members },
          states,
        );
        return floating.length + bound.length === 0 ? view : { ...view, floating: [...floating, ...bound] };
      });
    });
  }

  /**
   * Returns the declared ports of a service. If nothing declares it, returns its last known ports without backends, so
   * that clients are refused at once. Ports for which other clusters have backends are included with those.
   */
  #servicePorts(service: ServiceRef): ServicePort[] {
    const { known, declared } = this.#options;
    const ports = declared.portsOf(service);
    const former = (known.find(serviceKey(service))?.ports ?? [])
      .filter((port) => !ports.some((each) => isSamePort(each, port)))
      .map((port): ServicePort => {
        const origins = declared.peers.has(service, port) ? (['mesh'] as const) : [];
        return { ...port, publish: [], affinitySeconds: 0, backends: [], origins };
      })
      .filter(({ origins }) => ports.length === 0 || origins.length > 0);
    return [...ports, ...former].map((port) => {
      const peers = declared.peers.backendsOf(service, port);
      return peers.length === 0 ? port : { ...port, peers };
    });
  }

  #writePorts(service: KnownService, declared: readonly ServicePort[], isStrict: boolean): void {
    const hasFloating = this.floating.set(service, declared);
    const ports = declared.map((port) => ({
      ...balancedPort(service, port, this.#options.states),
      ...(hasFloating && this.floating.frontendsOf(portKey(service, port))),
    }));
    this.#write(serviceKey(service), [...ports, pingPort(service, ports)], isStrict);
    if (hasFloating && !this.#ports.isStarting) this.floating.onChange.emit();
  }

  #write(key: string, ports: Parameters<PortWriter['write']>[1], isStrict: boolean): void {
    for (const newOwner of this.#ports.write(key, ports, isStrict)) {
      const service = this.#options.known.find(newOwner);
      if (service !== undefined && newOwner !== key) this.update(service);
    }
  }
}
