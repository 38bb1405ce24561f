/** Compares the specifications of networks. */
import { isDeepStrictEqual } from 'node:util';
import { addressFromNumber, addressNumber, parseCidr } from '../../../base/core/index.ts';
import type { DockerNetworkSpec, NetworkSettings } from '../../../network/endpoint/index.ts';

type Options = Pick<DockerNetworkSpec, 'Internal' | 'EnableIPv6' | 'Options'>;

export function specSubnets({ IPAM }: DockerNetworkSpec): string[] {
  return IPAM.Config.flatMap(({ Subnet }) => (Subnet === undefined ? [] : [parseCidr(Subnet).text]));
}

/** Returns the settings of each subnet. Docker does not always show a default gateway. */
export function specAddresses({ IPAM }: DockerNetworkSpec): Set<unknown> {
  const settings = IPAM.Config.flatMap(({ Subnet, Gateway, IPRange, AuxiliaryAddresses }) => {
    if (Subnet === undefined) return [];
    const gateway = Gateway || addressFromNumber(addressNumber(parseCidr(Subnet).address) + 1n);
    return { gateway, range: IPRange ?? '', auxiliary: AuxiliaryAddresses ?? {} };
  });
  return new Set(settings);
}

/** Ignores the options for the address families, which only some versions of Docker add. */
export function hasSameOptions(...specs: [Options, Options]): boolean {
  const [a, b] = specs.map(({ Internal, EnableIPv6, Options }) => {
    const options = Object.entries(Options).filter(([key]) => !/\.enable_ipv[46]$/.test(key));
    return [Internal, EnableIPv6, Object.fromEntries(options)];
  });
  return isDeepStrictEqual(a, b);
}

/** Whether a new network has the subnets and options of a specification. */
export function isRequestFor(
  { pools, internal, options }: NetworkSettings,
  spec: DockerNetworkSpec,
): boolean {
  const subnets = specSubnets(spec);
  return (
    subnets.length > 0 &&
    subnets.every((subnet) => pools.includes(subnet)) &&
    hasSameOptions({ ...spec, Internal: internal, Options: options }, spec)
  );
}
