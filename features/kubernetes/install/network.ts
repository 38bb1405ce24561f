/** Chooses the subnets of the network of all pods. */
import { type api, cidrContains, ipFamily, parseCidr, UserError } from '../../../base/core/index.ts';
import { POD_NETWORK } from '../../../base/identity/index.ts';
import type { Access } from './access.ts';

/** Has 2,048 slices, enough for 400 nodes with kubelet's 110 pods each. It is outside the default cluster CIDR. */
const DEFAULT_SUBNET = '10.244.0.0/16';

/** Returns the network to create; undefined if it exists, with the subnets `present`. Throws UserError SUBNET_INVALID. */
export function planNetwork(
  given: readonly string[],
  present: readonly string[] | undefined,
  { clusterIps, nodes }: Pick<Access, 'clusterIps' | 'nodes'>,
): api.NetworkSpec | undefined {
  const wanted = given.map((text) => parseCidr(text).text);
  if (present !== undefined && !wanted.every((subnet) => present.includes(subnet)))
    throw new UserError(
      'SUBNET_INVALID',
      `network ${POD_NETWORK} exists already, with ${present.join(', ')}`,
      {
        hint: `leave out --subnet, or remove all pods and run: weir network delete ${POD_NETWORK}`,
      },
    );
  const subnets =
    present ?? (wanted.some((subnet) => ipFamily(subnet) === 4) ? wanted : [DEFAULT_SUBNET, ...wanted]);
  const taken = [
    ...clusterIps.map((address) => ({ address, owner: 'a Service' })),
    ...nodes.flatMap(({ name, addresses }) =>
      addresses.map((address) => ({ address, owner: `node ${name}` })),
    ),
  ];
  for (const subnet of subnets) {
    const found = taken.find(({ address }) => cidrContains(parseCidr(subnet), address));
    if (found !== undefined)
      throw new UserError(
        'SUBNET_INVALID',
        `the pods' subnet ${subnet} contains ${found.address} of ${found.owner}`,
        {
          hint: 'choose another one with --subnet',
        },
      );
  }
  return present === undefined ? podNetworkSpec(subnets) : undefined;
}

/** As in every Kubernetes, a client that has a route to a pod reaches it unless policy denies that. */
function podNetworkSpec(subnets: readonly string[]): api.NetworkSpec {
  const options: Record<string, string> = { 'weir.span': 'cluster' };
  for (const subnet of subnets)
    options[`com.docker.network.bridge.gateway_mode_ipv${ipFamily(subnet)}`] = 'nat-unprotected';
  return { name: POD_NETWORK, subnets: [...subnets], options };
}
