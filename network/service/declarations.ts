/**
 * Knows which services should exist now. Three sources can ask for a service, or "declare" it: container labels such as
 * `weir.service=web:80`, `weir service create`, and Docker Swarm (sources/). This file merges them, so that the
 * registry (registry.ts) can get the ports and backends of a service, and the services of a container, without knowing
 * the sources.
 *
 * A definition is a port that `weir service create` has set.
 */
import type { Member, Records } from './contract.ts';
import { DefinitionSource } from './sources/definition-source.ts';
import { selects } from './sources/definition.ts';
import { LabelSource } from './sources/label-source.ts';
import { PUBLISH_LABEL, SERVICE_LABEL, splitPublish } from './sources/labels.ts';
import { Members } from './members.ts';
import { PeerPorts } from './peer-ports.ts';
import { declaredPorts, type ServicePort } from './service-port.ts';
import { serviceKey, type ServiceRef, type ServiceSource } from './sources/source.ts';
import { SWARM_LABEL, SwarmSource } from './sources/swarm-source.ts';

/**
 * What a container's labels say about services. Other hosts of the cluster get this instead of all labels, and
 * `declarationLabels` turns it back into labels.
 */
export interface Declaration {
  /** The value of `weir.service`. */
  ports?: string;
  /** The entries of `weir.publish` for all addresses of the host. */
  publish?: string;
  /** The entries of `weir.publish` with a range or an address. */
  floating?: string;
  /** The service of Docker Swarm that the container is a task of. */
  swarmService?: string;
  /** The labels by which defined services select the container. */
  selected?: Record<string, string>;
}

/** Returns the labels that `Declarations` reads. */
export function declarationLabels({
  ports,
  publish,
  floating,
  swarmService,
  selected,
}: Declaration): Record<string, string> {
  const published = [publish, floating].filter((items) => items !== undefined);
  return {
    ...selected,
    ...(ports !== undefined && { [SERVICE_LABEL]: ports }),
    ...(published.length > 0 && { [PUBLISH_LABEL]: published.join() }),
    ...(swarmService !== undefined && { [SWARM_LABEL]: swarmService }),
  };
}

export class Declarations {
  readonly members = new Members();
  /** What `weir service create` defines. */
  readonly definitions: DefinitionSource;
  /** Virtual addresses of swarm services. */
  readonly swarm = new SwarmSource(this.members);
  /** The ports and backends that other clusters have for services. */
  readonly peers = new PeerPorts();
  readonly #labels = new LabelSource(this.members);
  readonly #sources: readonly ServiceSource[];

  constructor(records: Records) {
    this.definitions = new DefinitionSource(records, this.members);
    this.#sources = [this.#labels, this.definitions, this.swarm];
  }

  /** Adds a container's declarations. Throws UserError SERVICE_INVALID, without a change, if its labels are wrong. */
  add(member: Member): void {
    this.#labels.add(member);
    this.swarm.add(member);
    this.members.set(member);
  }

  remove(member: Member): void {
    this.#labels.remove(member);
    this.swarm.remove(member);
    this.members.delete(member.key);
  }

  /** Returns the services that have a container as a backend. */
  servicesOf(member: Member): ServiceRef[] {
    const services = this.#sources.flatMap((source) => source.servicesOf(member));
    return [...new Map(services.map((service) => [serviceKey(service), service])).values()];
  }

  /** Returns the ports of a service; none if nothing declares it. */
  portsOf(service: ServiceRef): ServicePort[] {
    return declaredPorts(this.#sources, service);
  }

  /** Returns all services that containers or definitions declare now. */
  all(): ServiceRef[] {
    const members = this.members.containers().flatMap((id) => this.members.ofContainer(id));
    const services = [...members.flatMap((member) => this.servicesOf(member)), ...this.definitions.all()];
    return [...new Map(services.map((service) => [serviceKey(service), service])).values()];
  }

  /** Returns the defined ports that select a member, in the format of the label `weir.service`; undefined if none does. */
  definedPortsOf(key: string): string | undefined {
    const member = this.members.find(key);
    const items = this.definitions
      .all()
      .filter((definition) => member !== undefined && selects(definition, member))
      .map(({ name, port, targetPort, protocol }) => `${name}:${port}:${targetPort}/${protocol}`);
    return items.length === 0 ? undefined : items.toSorted().join();
  }

  /** Returns how the labels of a container declare services; undefined if they do not. */
  declarationOf(containerId: string): Declaration | undefined {
    const members = this.members.ofContainer(containerId);
    const {
      [SERVICE_LABEL]: ports,
      [PUBLISH_LABEL]: publish,
      [SWARM_LABEL]: swarmService,
    } = members[0]?.labels ?? {};
    const selected = members.flatMap((member) => this.definitions.selectedLabels(member));
    if (ports === undefined && swarmService === undefined && selected.length === 0) return undefined;
    return {
      ...(ports !== undefined && { ports }),
      ...(publish !== undefined && splitPublish(publish)),
      ...(swarmService !== undefined && { swarmService }),
      ...(selected.length > 0 && { selected: Object.fromEntries(selected) }),
    };
  }
}
