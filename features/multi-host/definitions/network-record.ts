/** The record of a cluster-wide network in the shared store, under "networks/NAME", and comparisons with it. */
import { isDeepStrictEqual } from 'node:util';
import { addressFromNumber, addressNumber, parseCidr } from '../../../base/core/index.ts';
import type { DockerNetworkSpec, NetworkSettings } from '../../../network/endpoint/index.ts';

/**
 * The label that marks the networks that the agent has created. They are copies of the cluster's networks. The list of
 * common networks is not enough to recognize them, because the agent may stop before it has stored their IDs there.
 */
export const COPY_LABEL = 'weir.copy';

export interface SharedNetwork extends DockerNetworkSpec {
  /** The network's ID on the host that has published it. A later network with the same name has another origin. */
  origin?: string;
  /** The subnets that were added when the network was full. */
  further?: string[];
  /** Set if the user has chosen the IPv4 subnet. Such a network does not grow. */
  isFixed?: true;
}

/** A network that both this host and the cluster have. `id` is its ID in this host's Docker. */
export interface Common extends Pick<SharedNetwork, 'origin'> {
  name: string;
  id: string;
  subnets: string[];
}

type Options = Pick<DockerNetworkSpec, 'Internal' | 'EnableIPv6' | 'Options'>;

export function specSubnets({ IPAM }: DockerNetworkSpec): string[] {
  return IPAM.Config.flatMap(({ Subnet }) => (Subnet === undefined ? [] : [parseCidr(Subnet).text]));
}

/**
 * Returns the settings of each subnet. Docker does not always show a default gateway, so a missing one counts as the
 * subnet's first host address.
 */
export function specAddresses({ IPAM }: DockerNetworkSpec): Set<unknown> {
  const settings = IPAM.Config.flatMap(({ Subnet, Gateway, IPRange, AuxiliaryAddresses }) => {
    if (Subnet === undefined) return [];
    const gateway = Gateway || addressFromNumber(addressNumber(parseCidr(Subnet).address) + 1n);
    return { gateway, range: IPRange ?? '', auxiliary: AuxiliaryAddresses ?? {} };
  });
  return new Set(settings);
}

/**
 * Whether networks have the same options, apart from those for the address families, which only some versions of Docker
 * add.
 */
export function hasSameOptions(...specs: [Options, Options]): boolean {
  const [a, b] = specs.map(({ Internal, EnableIPv6, Options }) => {
    const options = Object.entries(Options).filter(([key]) => !/\.enable_ipv[46]$/.test(key));
    return [Internal, EnableIPv6, Object.fromEntries(options)];
  });
  return isDeepStrictEqual(a, b);
}

export function isMesh({ Options }: DockerNetworkSpec): boolean {
  return Options['weir.span'] === 'mesh';
}

/** Whether a new network has the options of a specification. */
export function hasOptionsOf({ internal, options }: NetworkSettings, spec: DockerNetworkSpec): boolean {
  return hasSameOptions({ ...spec, Internal: internal, Options: options }, spec);
}

/** Whether a new network has the subnets and options of a specification. */
export function isRequestFor(request: NetworkSettings, spec: DockerNetworkSpec): boolean {
  const subnets = specSubnets(spec);
  return (
    subnets.length > 0 &&
    subnets.every((subnet) => request.pools.includes(subnet)) &&
    hasOptionsOf(request, spec)
  );
}

export function originField({ origin }: SharedNetwork): Pick<Common, 'origin'> {
  return origin === undefined ? {} : { origin };
}
