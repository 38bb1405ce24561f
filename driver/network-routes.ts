/**
 * Implements the agent's side of `weir network create` and `delete`. Containers of other runtimes, such as Podman or
 * Kubernetes, need networks too, also on a host without Docker. So there are two kinds: weir's "own" networks
 * (`ownNetworks`), which exist only in weir, and Docker's networks, which are changed through Docker's API
 * (`networkSpecs`). A new network is weir's own, unless it is to span all hosts of the cluster (`weir.span`).
 */
import {
  type api,
  describeError,
  HostError,
  KeyedLock,
  type Routes,
  UserError,
  WeirError,
} from '../base/core/index.ts';
import { isContained } from '../base/kernel/index.ts';
import type { Datapath } from '../network/datapath/index.ts';
import {
  asksForSpan,
  type ConfiguredContainers,
  type DockerNetworkSpec,
  type Endpoints,
  fulfils,
  isOfDocker,
  type Network,
  type Networks,
  type OwnNetworks,
  requestedSpec,
  type RuntimeNetworks,
} from '../network/endpoint/index.ts';
import { type Extensions, networkView } from '../network/index.ts';

interface Sources {
  networks: Networks;
  endpoints: Endpoints;
  datapath: Datapath;
  extensions: Extensions;
  ownNetworks: OwnNetworks;
  networkSpecs: RuntimeNetworks;
  networkUsers: ConfiguredContainers;
}

/** Changes run one after the other, and resolve when they are stored. */
export class NetworkCommands {
  readonly #parts: Sources;
  readonly #changes = new KeyedLock();

  constructor(parts: Sources) {
    this.#parts = parts;
  }

  /** Runs `work` while no other change runs, after requesting the missing names of networks from Docker. */
  alone<T>(work: () => Promise<T>): Promise<T> {
    return this.#changes.run('', () => learnNames(this.#parts).then(work));
  }

  create(spec: api.NetworkSpec): Promise<api.Network> {
    return this.alone(() => create(this.#parts, spec));
  }

  /**
   * Like `create`, but accepts `weir.span=cluster` on a host that is in no cluster yet, as for the network of
   * Kubernetes' pods.
   */
  async createBeforeCluster(request: api.NetworkSpec): Promise<void> {
    await this.alone(() => createBeforeCluster(this.#parts, requestedSpec(request, driverName())));
  }

  /**
   * A network from `createBeforeCluster` may exist only in weir, and not in Docker. If it has no containers, this
   * removes it and creates it again, so that Docker gets it too. If Docker refuses it, this resolves to its new ID.
   */
  offerToDocker(id: string): Promise<string | undefined> {
    const { networks, networkSpecs, ownNetworks, endpoints } = this.#parts;
    return this.alone(async () => {
      const spec = networks.find(id)?.spec;
      if (spec === undefined || !networkSpecs.isMissingInDocker(id)) return undefined;
      if (endpoints.list().some(({ networkId }) => networkId === id)) return undefined;
      await ownNetworks.remove(id);
      const created = await createBeforeCluster(this.#parts, spec);
      return created.isRefused ? created.id : undefined;
    });
  }

  routes(): Routes {
    return {
      createNetwork: async (call) => {
        const spec = call.body();
        const { created, isNew } = await this.alone(() => ensure(this.#parts, spec));
        if (!isNew) return created;
        const { name: network, subnets, internal } = created;
        call.audit({ event: 'network.create', network, subnets, internal, options: spec.options });
        return created;
      },
      deleteNetwork: async ({ id, audit }) => {
        const former = await this.alone(() => remove(this.#parts, id));
        audit({ event: 'network.delete', network: former.name, subnets: former.subnets });
        return former;
      },
    };
  }
}

/**
 * Requests the missing names of networks, which Docker does not send to a driver. If a request fails, the name stays
 * unset.
 */
async function learnNames({ networks, networkSpecs, endpoints }: Sources): Promise<void> {
  for (const { id } of networks.list().filter(({ name }) => name === undefined)) {
    const spec = await networkSpecs.read(id).catch(() => undefined);
    if (spec !== undefined) await endpoints.setNetworkName(id, spec.Name);
  }
}

/** Creates a network, unless one with that name and these settings exists. */
async function ensure(
  parts: Sources,
  request: api.NetworkSpec,
): Promise<{ created: api.Network; isNew: boolean }> {
  try {
    return { created: await create(parts, request), isNew: true };
  } catch (error) {
    // The check comes after the attempt, because the cluster's network of that name can arrive at any moment.
    await learnNames(parts);
    const found = parts.ownNetworks.named(request.name);
    // A local network of Docker is not what was asked for, because `docker network rm` and `prune` remove it.
    if (found === undefined || found.isLeft === true || (isOfDocker(found) && found.isSpanned !== true))
      throw error;
    const existing = await parts.networkSpecs.read(found.id).catch(() => undefined);
    if (existing === undefined || !fulfils(existing, requestedSpec(request, driverName()))) throw error;
    return { created: networkView(parts, found), isNew: false };
  }
}

/** Creates a network. A cluster-wide one is created in Docker too, like the networks that come from other hosts. */
async function create(parts: Sources, request: api.NetworkSpec): Promise<api.Network> {
  const { ownNetworks, networkSpecs, networks, endpoints } = parts;
  const spec = requestedSpec(request, driverName());
  if (!asksForSpan(spec.Options)) return networkView(parts, await ownNetworks.create(spec));
  await ownNetworks.check(spec);
  const id = await withApiErrors(`create network ${spec.Name}`, networkSpecs.create(spec));
  await endpoints.setNetworkName(id, spec.Name);
  return networkView(parts, networks.get(id));
}

async function createBeforeCluster(
  { networkSpecs, endpoints }: Sources,
  spec: DockerNetworkSpec,
): ReturnType<RuntimeNetworks['createBeforeCluster']> {
  const created = await networkSpecs.createBeforeCluster(spec);
  await endpoints.setNetworkName(created.id, spec.Name);
  return created;
}

async function remove(parts: Sources, text: string): Promise<api.Network> {
  const { ownNetworks, networkSpecs } = parts;
  const network = find(parts, text);
  const view = networkView(parts, network);
  ownNetworks.requireUnused(network.id);
  if (isOfDocker(network)) requireNoStopped(parts, view);
  // The check rejects if a cluster-wide network is in use on another host.
  if (network.isSpanned === true) await parts.extensions.networkCheck.value?.(view.name);
  await withApiErrors(`delete network ${text}`, networkSpecs.remove(network.id));
  return view;
}

/** Finds a network by name, or by at least 12 characters of its ID. A shorter prefix could be a mistyped name. */
function find({ ownNetworks, networks }: Sources, text: string): Network {
  const found =
    ownNetworks.named(text) ?? networks.list().find(({ id }) => text.length >= 12 && id.startsWith(text));
  if (found !== undefined) return found;
  throw new UserError('NETWORK_NOT_FOUND', `weir has no network ${JSON.stringify(text)}`, {
    hint: 'weir network list shows all',
  });
}

/** Throws if stopped containers use the network. Docker would remove it, and they could not start again. */
function requireNoStopped({ networkUsers }: Sources, { id, name }: api.Network): void {
  const used = networkUsers.networks();
  if (used?.has(id) === true || used?.has(name) === true)
    throw new UserError('NETWORK_IN_USE', `network ${name} has stopped containers of Docker`, {
      hint: `remove them first: docker ps -a --filter network=${name}`,
    });
}

/**
 * Turns the errors of Docker's client into those of the API.
 * @error DOCKER_REFUSED `weir network create` or `weir network delete` has asked Docker to create or remove the
 * network, and Docker has refused. The message contains Docker's reason.
 */
async function withApiErrors<T>(action: string, call: Promise<T>): Promise<T> {
  try {
    return await call;
  } catch (error) {
    if (error instanceof WeirError || !(error instanceof Error)) throw error;
    const reason = describeError(error).trim();
    if ('statusCode' in error)
      throw new UserError('DOCKER_REFUSED', `${action} in Docker: ${reason.replace(/^\(HTTP.*? - /, '')}`);
    if (!('syscall' in error && error.syscall === 'connect')) throw error;
    throw new HostError('DOCKER_UNREACHABLE', `${action} in Docker: ${reason}`, {
      hint: 'start Docker first',
    });
  }
}

/**
 * Returns the name of weir's drivers in Docker. As a managed plugin, which runs in a container, weir has a tag in its
 * name.
 */
export function driverName(): string {
  return isContained() ? 'weir:latest' : 'weir';
}
