/**
 * Keeps a Podman container from running without the rules in its labels, such as `weir.egress`. Podman calls weir's
 * network plugin only for a container that joins a weir network. But it runs this OCI hook before the process of every
 * container, through the same program as the plugin, the "relay" (../relay.c).
 *
 * The hook refuses a container whose rules would not apply, for example because it is on Podman's default network.
 * Rules that come only from its image do not count. For a guest, the hook puts the rules into force before the first
 * packet.
 */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { describeError, type Log } from '../../../base/core/index.ts';
import {
  hasRules,
  NO_WEIR_NETWORK,
  unenforcedLine,
  unenforcedRules,
} from '../../../network/endpoint/index.ts';
import type { EnforcementSources, OwnNetworks } from '../../../network/endpoint/index.ts';
import type { Answer, Call } from '../protocol/call.ts';
import { Field } from '../protocol/fields.ts';
import { SQLITE } from './find-store.ts';
import type { PodmanContainers } from './running.ts';
import { PodmanStore, type StoredContainer } from './store.ts';
import { allLabels, ownLabels } from './workload.ts';

/** The argument with which the relay runs as this hook. relay.c and packaging/podman-hook.json have it too. */
export const START_HOOK = 'start-hook';

export interface StartHookOptions extends EnforcementSources {
  ownNetworks: Pick<OwnNetworks, 'named'>;
  podman: Pick<PodmanContainers, 'addStore' | 'stores'>;
  /** Resolves when the rules of all guests are in force. */
  syncGuests: () => Promise<void>;
  log: Log;
}

export class StartHook {
  readonly #options: StartHookOptions;

  constructor(options: StartHookOptions) {
    this.#options = options;
  }

  /** Never rejects. The input is the container's state, as the OCI runtime specification has it. */
  async handle({ input }: Call): Promise<Answer> {
    const { log } = this.#options;
    try {
      const refusal = await this.#findRefusal(Field.parse(input));
      if (refusal === undefined) return { isFailure: false };
      log.warn('a container of Podman does not start', { reason: refusal });
      return { isFailure: true, refusal: `weir: ${refusal}` };
    } catch (error) {
      // let the container start: most have no rules, and `weir status` reports a store that cannot be read
      log.warn('cannot check a container of Podman', { reason: describeError(error) });
      return { isFailure: false };
    }
  }

  /** Returns why the container must not start; undefined if it may. */
  async #findRefusal(state: Field): Promise<string | undefined> {
    const [id, pid] = [state.get('id').text(), Number(state.get('pid').value)];
    // A container with an endpoint has come through the plugin, so its rules are in force.
    if (this.#options.endpoints.containers().some((each) => each.id === id)) return undefined;
    const store = await this.#findStore(id, state.get('bundle').text());
    if (store === undefined) return undefined;
    const stored = await store.container(id);
    const { name, labels } = await allLabels(store, stored);
    if (!hasRules(labels)) return undefined;
    if (stored.networkOwner !== '') await this.#options.syncGuests();
    const own = await ownLabels(store, stored);
    if (hasRules(own) && this.#getsOtherNetwork(stored))
      return unenforcedLine('Podman', name, NO_WEIR_NETWORK);
    return unenforcedRules('Podman', [{ id, name, labels: own, pid }], this.#options)[0];
  }

  /**
   * Finds the database that has a container; undefined for builds and other programs, which run the hook too. A
   * bundle's path is ROOT/DRIVER-containers/ID/userdata.
   */
  async #findStore(id: string, bundle: string): Promise<PodmanStore | undefined> {
    const { podman } = this.#options;
    const beside = join(bundle, '../../..', SQLITE);
    if (bundle.endsWith(`/${id}/userdata`) && existsSync(beside)) podman.addStore(beside);
    for (const store of podman.stores().map((path) => new PodmanStore(path)))
      if (await store.has(id)) return store;
    return undefined;
  }

  /** Returns whether a container will get a network that is not weir's after the hook, as one with a user namespace can. */
  #getsOtherNetwork({ isConnectedLate, networkMode, networks }: StoredContainer): boolean {
    if (!isConnectedLate || networkMode === 'none') return false;
    const isOther = (name: string): boolean => this.#options.ownNetworks.named(name) === undefined;
    return networkMode !== 'bridge' || [...networks.keys()].some(isOther);
  }
}
