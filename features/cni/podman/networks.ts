/**
 * Creates the weir network behind `podman network create -d weir`, and finds it again when a container starts. Podman
 * keeps its own JSON "definition" of each network, and sends it with every call. It does not call the plugin when it
 * removes a network, so this file deletes such leftovers at the next creation.
 *
 * If Docker or `weir network create` has already made a network of that name, Podman "shares" it: its containers join
 * the existing network. That is refused if the definition has a setting that the network lacks, such as `--internal`.
 */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import { KeyedLock, UserError } from '../../../base/core/index.ts';
import {
  asksForSpan,
  checkedNetworkOptions,
  type DockerNetworkSpec,
  type Endpoints,
  type Network,
  type Networks,
  networkSpan,
  type NetworkSpecs,
  type OwnNetworks,
  parseNetworkOptions,
} from '../../../network/endpoint/index.ts';
import type { Field } from '../protocol/fields.ts';
import { isShared, toNetworkSpec, toPodmanDefinition } from './network-definition.ts';

export const PODMAN = 'podman';
/** The folder with a file for each of Podman's networks, unless network_config_dir is set. */
const DEFINITIONS = 'etc/containers/networks';
/** Options that set a field of the network only if they differ from their default, each with that field. */
const DEFAULTS: Partial<Record<string, keyof Network>> = {
  'com.docker.network.bridge.enable_icc': 'isClosed',
  'com.docker.network.bridge.enable_ip_masquerade': 'isRouted',
};

export interface PodmanNetworksOptions {
  networks: Pick<Networks, 'list' | 'setName'>;
  endpoints: Pick<Endpoints, 'list'>;
  ownNetworks: OwnNetworks;
  networkSpecs: Pick<NetworkSpecs, 'create' | 'read'>;
}

/** Creates and removes the networks of Podman. Its methods reject with UserError. */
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
      // Podman refuses to create a name twice, so it must have removed the earlier network
      if (former?.runtime === PODMAN && !(await this.#isExactly(former, spec)))
        await ownNetworks.remove(former.id);
      const existing = ownNetworks.named(spec.Name);
      await (existing === undefined ? this.#create(spec) : this.#requireSettings(existing, spec));
      const sharesExisting = existing !== undefined && existing.runtime !== PODMAN;
      return toPodmanDefinition(definition, sharesExisting);
    });
  }

  /** Returns the network of a stored definition. Creates it again if it is missing. */
  ensure(definition: Field): Promise<Network> {
    return this.#changes.run('', async () => {
      const { ownNetworks } = this.#options;
      const spec = toNetworkSpec(definition);
      // never recreate a shared network: its restrictions are not in Podman's definition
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

  /** Creates a network that belongs to Podman. A cluster-wide one (`weir.span`) is created like those of other hosts. */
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

  /** Returns whether a network has the same restrictions as `spec`, and no others, so that it can be used again. */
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

/**
 * Returns the first setting of `wanted` that a network lacks, as a flag of `podman network create`; undefined if it has
 * all. `ranges` has the network's values of `--ip-range`. Throws UserError for a wrong option.
 */
export function contradiction(
  wanted: DockerNetworkSpec,
  network: Network,
  ranges: readonly string[],
): string | undefined {
  if (wanted.Internal && !network.internal) return '--internal';
  if (wanted.EnableIPv6 && network.gateway6 === undefined) return '--ipv6';
  const present = [
    ['Subnet', '--subnet', network.pools],
    ['Gateway', '--gateway', [network.gateway4, network.gateway6]],
    ['IPRange', '--ip-range', ranges],
  ] as const;
  for (const subnet of wanted.IPAM.Config)
    for (const [key, flag, values] of present)
      if (subnet[key] !== undefined && !values.includes(subnet[key])) return `${flag} ${subnet[key]}`;
  const option = Object.entries(wanted.Options).find(([name, value]) => !hasOption(network, name, value));
  return option && `-o ${option.join('=')}`;
}

/** Returns whether an existing network behaves as the option `-o name=value` requests. */
function hasOption(network: Network, name: string, value: string): boolean {
  const { isolation, ports, ignored: _ignored, ...set } = parseNetworkOptions({ [name]: value });
  if (name === 'weir.isolation') return network.isolation === isolation;
  if (name === 'weir.span') return networkSpan(network) === value;
  if (name === 'weir.ports') return (network.ports === 'ignore') === (ports === 'ignore');
  const flag = DEFAULTS[name];
  if (flag !== undefined && !(flag in set)) return network[flag] === undefined;
  return includes(network, set);
}

/** Returns whether `whole` has every field of `part` with the same value, at any depth. */
function includes(whole: unknown, part: unknown): boolean {
  if (typeof part !== 'object' || part === null || Array.isArray(part)) return isDeepStrictEqual(whole, part);
  return Object.entries(part).every(([key, value]) => includes(Reflect.get(Object(whole), key), value));
}
