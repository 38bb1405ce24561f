/** Keeps weir's networks in line with Podman's definitions. Podman tells a plugin of a new network, but not of its removal. */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import { KeyedLock, UserError } from '../../../base/core/index.ts';
import type {
  DockerNetworkSpec,
  Endpoints,
  Network,
  Networks,
  NetworkSpecs,
} from '../../../network/endpoint/index.ts';
import { asksForSpan, checkedNetworkOptions, type OwnNetworks } from '../../../network/endpoint/index.ts';
import type { Field } from '../protocol/fields.ts';
import { contradiction } from './contradiction.ts';
import { toPodmanDefinition, isShared, toNetworkSpec } from './network-definition.ts';

export const PODMAN = 'podman';
/** Has a file for each of Podman's networks, unless network_config_dir is set. */
const DEFINITIONS = 'etc/containers/networks';

export interface PodmanNetworksOptions {
  networks: Pick<Networks, 'list' | 'setName'>;
  endpoints: Pick<Endpoints, 'list'>;
  ownNetworks: OwnNetworks;
  networkSpecs: Pick<NetworkSpecs, 'create' | 'read'>;
}

/** Its methods reject with UserError. */
export class PodmanNetworks {
  readonly #options: PodmanNetworksOptions;
  readonly #changes = new KeyedLock();

  constructor(options: PodmanNetworksOptions) {
    this.#options = options;
  }

  /** Shares or creates a network, and returns the definition for Podman. `root` is the root folder of the caller. */
  create(definition: Field, root: string): Promise<object> {
    return this.#changes.run('', async () => {
      const { ownNetworks } = this.#options;
      const spec = toNetworkSpec(definition);
      checkedNetworkOptions(spec.Options, { hasIpv6: spec.EnableIPv6, internal: spec.Internal });
      await this.#removeForgotten(join(root, DEFINITIONS));
      const former = ownNetworks.named(spec.Name);
      // Podman refuses a name that it has, so it has removed this one
      if (former?.runtime === PODMAN && !(await this.#isExactly(former, spec)))
        await ownNetworks.remove(former.id);
      const known = ownNetworks.named(spec.Name);
      await (known === undefined ? this.#create(spec) : this.#requireSettings(known, spec));
      return toPodmanDefinition(definition, known !== undefined && known.runtime !== PODMAN);
    });
  }

  /** Returns the network of a stored definition. Creates it again if it is missing. */
  ensure(definition: Field): Promise<Network> {
    return this.#changes.run('', async () => {
      const { ownNetworks } = this.#options;
      const spec = toNetworkSpec(definition);
      // the restrictions of a shared network are not in the definition
      if (ownNetworks.named(spec.Name) === undefined && !isShared(definition)) await this.#create(spec);
      const network = ownNetworks.named(spec.Name);
      if (network === undefined)
        throw new UserError('NETWORK_UNKNOWN', `weir has no network ${spec.Name} for Podman to share`, {
          hint: `create it again, with Docker or \`weir network create ${spec.Name}\``,
        });
      await this.#requireSettings(network, spec);
      return network;
    });
  }

  async #create(spec: DockerNetworkSpec): Promise<void> {
    const { ownNetworks, networkSpecs, networks } = this.#options;
    if (!asksForSpan(spec.Options)) return void (await ownNetworks.create(spec, PODMAN));
    await networks.setName(await networkSpecs.create(spec), spec.Name);
  }

  /** Removes the networks that Podman no longer has, so that their subnets are free. */
  async #removeForgotten(folder: string): Promise<void> {
    const { networks, endpoints, ownNetworks } = this.#options;
    if (!existsSync(folder)) return;
    const used = new Set(endpoints.list().map(({ networkId }) => networkId));
    for (const { id, name, runtime } of networks.list())
      if (runtime === PODMAN && !used.has(id) && !existsSync(join(folder, `${name}.json`)))
        await ownNetworks.remove(id);
  }

  async #isExactly(network: Network, spec: DockerNetworkSpec): Promise<boolean> {
    const restrictionsOf = (each?: DockerNetworkSpec): unknown[] => [
      each?.Options,
      each?.Internal,
      each?.EnableIPv6,
      each?.IPAM.Config.flatMap(({ IPRange }) => IPRange ?? []),
    ];
    return (
      isDeepStrictEqual(restrictionsOf(network.spec), restrictionsOf(spec)) &&
      (await this.#contradiction(network, spec)) === undefined
    );
  }

  async #requireSettings(network: Network, spec: DockerNetworkSpec): Promise<void> {
    const flag = await this.#contradiction(network, spec);
    if (flag !== undefined)
      throw new UserError('NETWORK_EXISTS', `weir has a network ${spec.Name} already, without ${flag}`, {
        hint: "create Podman's network without that setting to share it, or with another name",
      });
  }

  async #contradiction(network: Network, spec: DockerNetworkSpec): Promise<string | undefined> {
    const hasRange = spec.IPAM.Config.some(({ IPRange }) => IPRange !== undefined);
    const subnets = hasRange ? (await this.#options.networkSpecs.read(network.id)).IPAM.Config : [];
    return contradiction(
      spec,
      network,
      subnets.flatMap(({ IPRange }) => IPRange ?? []),
    );
  }
}
