import { isDeepStrictEqual } from 'node:util';
import {
  type DockerNetworkSpec,
  type Network,
  parseNetworkOptions,
  networkSpan,
} from '../../../network/endpoint/index.ts';

/** Options that say nothing if they have their default, and what a network must lack then. */
const DEFAULTS: Partial<Record<string, keyof Network>> = {
  'com.docker.network.bridge.enable_icc': 'isClosed',
  'com.docker.network.bridge.enable_ip_masquerade': 'isRouted',
};

/**
 * Returns the first of these settings that a network does not have, as a flag of `podman network create`. `ranges` are
 * those from which it allocates. Throws UserError for a wrong option.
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

function hasOption(network: Network, name: string, value: string): boolean {
  const { isolation, ports, ignored: _ignored, ...set } = parseNetworkOptions({ [name]: value });
  if (name === 'weir.isolation') return network.isolation === isolation;
  if (name === 'weir.span') return networkSpan(network) === value;
  if (name === 'weir.ports') return (network.ports === 'ignore') === (ports === 'ignore');
  const flag = DEFAULTS[name];
  if (flag !== undefined && !(flag in set)) return network[flag] === undefined;
  return includes(network, set);
}

function includes(whole: unknown, part: unknown): boolean {
  if (typeof part !== 'object' || part === null || Array.isArray(part)) return isDeepStrictEqual(whole, part);
  return Object.entries(part).every(([key, value]) => includes(Reflect.get(Object(whole), key), value));
}
