/**
 * Carries out `weir service create`, `update` and `delete` in the agent. These commands manage definitions: a
 * definition is one port of a service with its settings.
 *
 * Container labels, Swarm or another cluster can declare the same service, which means to ask for it to exist, and a
 * command cannot change their part. So a command that would have no effect for this reason fails with an error that
 * says where to make the change.
 */
import { type api, KeyedLock, UserError } from '../../base/core/index.ts';
import type { Networks } from './contract.ts';
import { findNetwork } from './find-network.ts';
import { changeDefinition, type Definition, newDefinition } from './sources/definition.ts';
import { isSamePort } from './peer-ports.ts';
import { invalid, parseProtocol } from './port.ts';
import type { ServiceRegistry } from './registry.ts';
import { isSameService, type ServiceRef } from './sources/source.ts';
import type { ServiceView } from './view.ts';

export class ServiceCommands {
  readonly #registry: ServiceRegistry;
  readonly #networks: Networks;
  /** Runs one command at a time, so that each one starts from the result of the previous one. */
  readonly #commands = new KeyedLock();

  constructor(registry: ServiceRegistry, networks: Networks) {
    this.#registry = registry;
    this.#networks = networks;
  }

  /** Runs a task while no command runs. */
  exclusively<T>(task: () => Promise<T>): Promise<T> {
    return this.#commands.run('', task);
  }

  /**
   * Creates one port of a service. Does nothing if it exists with the same settings. Rejects with UserError:
   * SERVICE_INVALID, SERVICE_EXISTS, NETWORK_NOT_FOUND, PORT_IN_USE, POOL_EXHAUSTED.
   */
  create(spec: api.ServiceSpec): Promise<ServiceView[]> {
    return this.#commands.run('', () => this.#create(spec));
  }

  /**
   * @error SERVICE_EXISTS `weir service create` names a service and a port that already exist with other settings. To
   * change the settings, use `weir service update`.
   */
  async #create(spec: api.ServiceSpec): Promise<ServiceView[]> {
    if (spec.network === undefined)
      throw invalid(
        `service ${spec.name} has no network`,
        'add --network NAME, a network of `weir network list`',
      );
    const definition = newDefinition(spec, findNetwork(this.#networks, spec.network).id);
    const before = this.#registry.definitionsOf(definition).find((other) => isSamePort(other, definition));
    if (before === undefined) await this.#registry.define(definition);
    else if (JSON.stringify(before) !== JSON.stringify(definition))
      throw new UserError(
        'SERVICE_EXISTS',
        `service ${spec.name} has port ${spec.port} with other settings`,
        {
          hint: 'change it with `weir service update`',
        },
      );
    return this.#serviceViews(definition);
  }

  /**
   * Changes the given settings of a service, on all of its ports or on one. Rejects with the same errors as `create`, or
   * SERVICE_NOT_FOUND.
   */
  update(spec: api.ServiceSpec): Promise<ServiceView[]> {
    return this.#commands.run('', () => this.#update(spec));
  }

  async #update(spec: api.ServiceSpec): Promise<ServiceView[]> {
    const ports = this.#find(spec.name, spec).filter(
      ({ protocol }) =>
        spec.protocol === undefined || protocol === parseProtocol(spec.protocol, '--protocol'),
    );
    const [service] = ports;
    if (service === undefined) throw notFound(spec.name, spec.port);
    if (ports.length > 1 && (spec.publish ?? []).length > 0)
      throw invalid(
        `--publish: service ${spec.name} has ${ports.length} ports`,
        `add --port with one of ${ports.map(({ port }) => port).join(', ')}`,
      );
    const changed = ports.map((port) => {
      const before = this.#toDefinition(port);
      requireEffect(port, before, spec);
      return changeDefinition(before, spec);
    });
    for (const definition of changed) await this.#registry.define(definition);
    return this.#serviceViews(service);
  }

  /**
   * Deletes a service or one of its ports. Returns the number of deleted ports, 0 if it does not exist, and the containers
   * whose labels still declare some of them. Rejects with UserError SERVICE_IN_USE if only labels declare it.
   */
  delete(name: string, where: { network?: string; port?: number }): Promise<api.Deletion> {
    return this.#commands.run('', () => this.#delete(name, where));
  }

  /**
   * @error SERVICE_IN_USE A `weir service` command cannot delete or change this service, because something other than a
   * command declares it: the labels of running containers, Docker Swarm, Kubernetes or [another
   * cluster](mesh.md#services). The message says which. Change or remove the service there, for example by stopping the
   * containers that have the labels.
   */
  async #delete(name: string, where: { network?: string; port?: number }): Promise<api.Deletion> {
    const ports = this.#find(name, where);
    const [service] = ports;
    if (service === undefined) return { count: 0, containers: [] };
    if (service.cluster !== undefined && service.origins.length > 0)
      throw new UserError('SERVICE_IN_USE', `only another cluster declares service ${name}`, {
        hint: `remove it in cluster ${service.peers?.[0]?.cluster ?? service.cluster}`,
      });
    const definitions = this.#registry
      .definitionsOf(service)
      .filter((definition) => ports.some((port) => isSamePort(port, definition)));
    const containers = labelledBy(ports);
    if (definitions.length === 0 && containers.length > 0)
      throw new UserError('SERVICE_IN_USE', `labels of ${containers.join(', ')} declare service ${name}`, {
        hint: 'stop these containers first',
      });
    await this.#registry.undefine(service, definitions);
    const remaining = this.#serviceViews(service).filter((view) =>
      ports.some((port) => isSamePort(port, view)),
    );
    return { count: ports.length - remaining.length, containers: labelledBy(remaining) };
  }

  /**
   * Returns the ports of one service. Throws UserError SERVICE_AMBIGUOUS if several networks have it, and SERVICE_IN_USE
   * if only Docker Swarm declares it.
   * @error SERVICE_AMBIGUOUS Several networks have a service with this name, so the command cannot tell which one you
   * mean. Add `--network NETWORK`. In `weir policy trace`, write `service:NETWORK/NAME` instead.
   */
  #find(name: string, { network, port }: { network?: string; port?: number }): ServiceView[] {
    const networkId = network === undefined ? undefined : findNetwork(this.#networks, network).id;
    const found = this.#registry
      .list()
      .filter((view) => view.name === name && view.networkId === (networkId ?? view.networkId));
    const networks = new Set(found.map((view) => view.network));
    if (networks.size > 1)
      throw new UserError('SERVICE_AMBIGUOUS', `${networks.size} networks have a service ${name}`, {
        hint: `add --network with one of ${[...networks].join(', ')}`,
      });
    // A port with the protocol `any` belongs to a service of Docker Swarm.
    const ports = found.filter(({ protocol }) => protocol !== 'any');
    if (ports.length < found.length && ports.length === 0)
      throw new UserError('SERVICE_IN_USE', `Docker Swarm declares service ${name}`, {
        hint: 'use `docker service update` or `docker service rm`',
      });
    return ports.filter((view) => view.port === (port ?? view.port));
  }

  /** Returns the definition of a port; a new one if only labels declare it. */
  #toDefinition(view: ServiceView): Definition {
    const { name, networkId, port, protocol } = view;
    const known = this.#registry.definitionsOf(view).find((definition) => isSamePort(definition, view));
    return known ?? newDefinition({ name, port, protocol }, networkId);
  }

  #serviceViews(service: ServiceRef): ServiceView[] {
    return this.#registry.list().filter((view) => isSameService(view, service));
  }
}

/**
 * Throws UserError SERVICE_INVALID if a changed setting would have no effect, because labels of containers determine
 * it.
 */
function requireEffect(view: ServiceView, before: Definition, spec: api.ServiceSpec): void {
  const declaring = `labels of ${labelledBy([view]).join(', ')} declare`;
  const { selector = before.selector, backends = before.backends, targetPort, publish } = spec;
  const isLabelled = view.origins.includes('labels');
  if (isLabelled && targetPort !== undefined && selector.length + backends.length === 0)
    throw invalid(
      `--target-port has no effect: ${declaring} service ${view.name}`,
      `write it in the label, as in weir.service=${view.name}:${view.port}:${targetPort}`,
    );
  const published = isLabelled && publish?.length === 0 ? publishedByLabels(view, before) : undefined;
  if (published !== undefined)
    throw invalid(
      `--publish none has no effect: ${declaring} ${published}`,
      'start them without the label weir.publish',
    );
}

/** Describes a published port that labels declare and the definition does not; undefined if there is none. */
function publishedByLabels(
  { hostPorts, floating: [first] = [] }: ServiceView,
  before: Definition,
): string | undefined {
  const published = hostPorts.filter((port) => !before.publish.includes(port));
  if (published.length > 0) return `port ${published.join(', ')} of the host`;
  return first === undefined || before.floating !== undefined
    ? undefined
    : `port ${first.port} of ${first.address}`;
}

/** Returns the names of containers whose labels declare these ports. */
function labelledBy(ports: readonly ServiceView[]): string[] {
  const labelled = ports.filter(({ origins }) => origins.includes('labels'));
  return [
    ...new Set(
      labelled.flatMap(({ backends }) => backends.flatMap(({ member }) => member?.containerName ?? [])),
    ),
  ];
}

function notFound(name: string, port?: number): UserError {
  const what = port === undefined ? name : `${name} with port ${port}`;
  return new UserError('SERVICE_NOT_FOUND', `no service ${what} on this host`, {
    hint: '`weir service list` shows all services',
  });
}
