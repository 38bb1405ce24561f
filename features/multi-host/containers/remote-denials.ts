/**
 * Makes sure that the denied DNS names of this host's containers are denied at the containers of other hosts.
 *
 * A denial selects the containers with that name by the label `weir:alias` (network/endpoint/container-aliases.ts). Only a
 * container's own host can add this label, and it learns of the denial from the record of the client. For example, a client
 * with `weir.egress-deny=git.example:22` is published on host a. Host b adds the label to gitea, which has that alias, and
 * publishes it again. Only then does the client start.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { type Comparison, monotonicClock, UserError } from '../../../base/core/index.ts';
import type { Endpoint } from '../../../network/datapath/index.ts';
import { matchingAliases } from '../../../policy/index.ts';
import type { ClusterContainersOptions } from './options.ts';
import { listDnsNames } from './remote-containers.ts';
import type { SharedContainer } from './shared-container.ts';

const TIMEOUT_MS = 5_000;
const CHECK_MS = 10;
const REMEDY = 'check that its agent runs and has this version, or evict the host if it is gone';

type Options = Pick<ClusterContainersOptions, 'datapath' | 'networks' | 'aliasLabelsOf'>;
type Client = Pick<Endpoint, 'networkId' | 'owner'>;

/** Has the containers of other hosts, by "NODE/ADDRESS". */
interface Others {
  readonly others: ReadonlyMap<string, SharedContainer>;
}

export class RemoteDenials {
  readonly #options: Options;
  readonly #containers: Others;

  constructor(options: Options, containers: Others) {
    this.#options = options;
    this.#containers = containers;
  }

  /** The check for containers that have appeared without their labels, as those of a host with an older version do. */
  get comparison(): Comparison {
    const differences = (): string[] =>
      this.#options.datapath.endpoints.list().flatMap((client) => {
        const gap = this.#gapOf(client);
        return gap === undefined ? [] : `${client.owner?.containerName}: ${gap} (${REMEDY})`;
      });
    return { name: 'the denied names at other hosts', differences, isVital: true };
  }

  /**
   * Resolves when the denials of a new endpoint hold at the containers of its network. An unreachable host counts too,
   * because its containers can return at any moment.
   * @error DENIAL_UNCONFIRMED A container did not start, because its `weir.egress-deny` has the name of a container on
   * another host, and that host has not applied the denial within five seconds. Its agent may be stopped, or older than
   * 0.5.0. If the host is gone, run `weir cluster evict`. Then start the container again: Docker does not retry, even
   * with a restart policy. You can also deny the container itself, as in `gitea:22`.
   */
  async confirm(key: string, timeoutMs = TIMEOUT_MS): Promise<void> {
    const client = this.#options.datapath.endpoints.get(key) ?? {};
    const end = monotonicClock.now() + timeoutMs;
    for (let gap; (gap = this.#gapOf(client)); await sleep(CHECK_MS))
      if (monotonicClock.now() >= end) throw new UserError('DENIAL_UNCONFIRMED', gap, { hint: REMEDY });
  }

  /** Describes a container that lacks a label which the client's denials select. */
  #gapOf({ networkId = '', owner }: Client): string | undefined {
    const network = this.#options.networks.find(networkId);
    const wanted = owner && network?.isSpanned ? this.#options.aliasLabelsOf(owner.labels) : [];
    if (wanted.length === 0) return undefined;
    for (const [key, container] of this.#containers.others) {
      if (container.network !== network?.name) continue;
      const [host, address = ''] = key.split('/');
      const labels = matchingAliases(wanted, listDnsNames(container), [address]);
      if (labels.some((label) => !container.labels.includes(label)))
        return `host ${host} has not applied weir.egress-deny to its container ${container.name}`;
    }
    return undefined;
  }
}
