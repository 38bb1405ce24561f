/**
 * Lets a load-balanced service on a cluster-wide network use containers of all hosts. Each host balances its clients'
 * connections itself, so it needs every backend. This file takes the containers that other hosts have published, picks
 * those that declare a service with a Docker label, and adds them to this host's services. Containers of a host that is
 * down count as unhealthy. A key "NODE/ADDRESS" is a host's name and a container's address.
 */
import { isDeepStrictEqual } from 'node:util';
import { describeError, KeyedLock } from '../../../base/core/index.ts';
import type { Log } from '../../../base/core/index.ts';
import { declarationLabels, viewsOfLabels } from '../../../network/service/index.ts';
import type { BackendState, Member, ServiceRegistry, ServiceView } from '../../../network/service/index.ts';
import type { SharedContainer } from './shared-container.ts';

export interface ClusterBackendsOptions {
  services: Pick<ServiceRegistry, 'join' | 'leave' | 'setContainerState'>;
  /** Returns the networks of the cluster whose services this host provides: name → ID. */
  networks: () => ReadonlyMap<string, string>;
  /** Whether a host has disappeared, or has rebooted since `boot`. Its containers take no new connections. */
  isLost: (node: string, boot?: number) => boolean;
  log: Log;
}

interface Backend {
  member: Member;
  state: BackendState;
}

export class ClusterBackends {
  readonly #options: ClusterBackendsOptions;
  /** The backends that were added to the services, by the key of their endpoint. */
  readonly #joined = new Map<string, Backend>();
  /** Why containers cannot be backends, so that each reason is logged once. */
  readonly #refused = new Map<string, string>();
  /** Runs one update at a time. */
  readonly #updates = new KeyedLock();

  constructor(options: ClusterBackendsOptions) {
    this.#options = options;
  }

  /** The reasons why containers of other hosts could not be added as backends. */
  get problems(): string[] {
    return Array.from(this.#refused, ([key, reason]) => `${key}: ${reason}`);
  }

  /** Replaces all backends of other hosts. `containers` are their containers by "NODE/ADDRESS". */
  update(containers: ReadonlyMap<string, SharedContainer>): Promise<void> {
    return this.#updates.run('', async () => {
      const wanted = this.#collectBackends(containers, this.#options.networks());
      for (const key of this.#refused.keys()) if (!wanted.has(key)) this.#refused.delete(key);
      for (const key of this.#joined.keys()) if (!wanted.has(key)) await this.#change(key, undefined);
      for (const [key, backend] of wanted)
        if (!isDeepStrictEqual(this.#joined.get(key), backend)) await this.#change(key, backend);
    });
  }

  /**
   * Returns the services that containers of other hosts declare on networks that this host does not provide. They are
   * only listed, and get no backends here.
   */
  elsewhere(containers: ReadonlyMap<string, SharedContainer>): ServiceView[] {
    const used = this.#options.networks();
    const names = new Set(
      [...containers.values()].map(({ network }) => network).filter((name) => !used.has(name)),
    );
    return [...names].flatMap((name) =>
      viewsOfLabels(name, this.#collectBackends(containers, new Map([[name, '']])).values()),
    );
  }

  /** Adds or updates a backend, or removes it if `backend` is undefined. A failure is recorded in `problems`, not thrown. */
  async #change(key: string, backend: Backend | undefined): Promise<void> {
    const { services, log } = this.#options;
    try {
      if (backend === undefined) {
        await services.leave(key);
        this.#joined.delete(key);
        return;
      }
      const { member, state } = backend;
      if (!isDeepStrictEqual(this.#joined.get(key)?.member, member)) await services.join(member);
      services.setContainerState(member.containerId, state);
      this.#joined.set(key, backend);
      this.#refused.delete(key);
    } catch (error) {
      const reason = describeError(error);
      if (this.#refused.get(key) === reason) return;
      this.#refused.set(key, reason);
      const container = backend?.member.containerName ?? key;
      log.warn('cannot use a container of another host as a backend', { container, reason });
    }
  }

  /**
   * Returns the backends by endpoint. A container with an IPv4 and an IPv6 address has two records, which are merged
   * here.
   */
  #collectBackends(
    containers: ReadonlyMap<string, SharedContainer>,
    networks: ReadonlyMap<string, string>,
  ): Map<string, Backend> {
    const { isLost } = this.#options;
    const found = new Map<string, Backend>();
    for (const [path, { name, network, backend, boot }] of containers) {
      const networkId = networks.get(network);
      if (backend === undefined || networkId === undefined) continue;
      const at = path.indexOf('/');
      const [node, address] = [path.slice(0, at), path.slice(at + 1)];
      const { containerId, endpoint, state } = backend;
      const key = endpoint ?? `${node}/${containerId}/${networkId}`;
      const addresses = [...(found.get(key)?.member.addresses ?? []), address];
      const labels = declarationLabels(backend);
      found.set(key, {
        member: {
          key,
          networkId,
          containerId,
          containerName: name,
          labels,
          addresses,
          node,
        },
        state: isLost(node, boot) ? 'unhealthy' : state,
      });
    }
    return found;
  }
}
