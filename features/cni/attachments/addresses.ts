/** Allocates the addresses of an attachment. */
import { cidrContains, ipFamily, parseCidr, prefixAround, UserError } from '../../../base/core/index.ts';
import type { EndpointAddresses, Network } from '../../../network/endpoint/index.ts';
import type { Ipam } from '../../../ipam/index.ts';
import type { Attached, AttachRequest } from './contract.ts';

const FIELDS = { 4: ['ipv4', 'onLink'], 6: ['ipv6', 'onLink6'] } as const;

/** Returns one address of each family of the network. Rejects with UserError; the caller releases what was allocated. */
export async function allocate(
  ipam: Pick<Ipam, 'pools' | 'requestAddress'>,
  network: Network,
  { addresses: fixed, container }: AttachRequest,
): Promise<EndpointAddresses> {
  const pools = ipam.pools().filter(({ subnet }) => network.pools.includes(subnet));
  if (pools.length === 0 || network.isOfSwarm === true)
    throw new UserError('IPAM_REQUIRED', `weir does not allocate the addresses of network ${network.name}`, {
      hint: 'create it with --ipam-driver weir and without Swarm, or with `weir network create`',
    });
  const foreign = fixed.find(
    (address) => !network.pools.some((pool) => cidrContains(parseCidr(pool), address)),
  );
  if (foreign !== undefined)
    throw new UserError('ADDRESS_OUTSIDE', `address ${foreign} is not inside network ${network.name}`, {
      hint: `choose one of ${network.pools.join(' or ')}`,
    });
  const owner = { id: container.id, name: container.name };
  const allocated: EndpointAddresses = {};
  for (const family of [4, 6] as const) {
    const address = fixed.find((each) => ipFamily(each) === family) ?? '';
    const ofFamily = pools.filter(({ subnet }) => ipFamily(subnet) === family);
    const pool =
      ofFamily.find(({ subnet }) => address !== '' && cidrContains(parseCidr(subnet), address)) ??
      ofFamily[0];
    if (pool === undefined) continue;
    const prefix = await ipam.requestAddress({ poolId: pool.id, address, isGateway: false, owner });
    const [granted = '', length] = prefix.split('/');
    const [addressField, subnetField] = FIELDS[family];
    allocated[addressField] = granted;
    allocated[subnetField] = prefixAround(granted, Number(length)).text;
  }
  return allocated;
}

/** Returns addresses of a network with their prefix lengths and gateways. */
export function withPrefixes(network: Network, addresses: readonly string[]): Attached['addresses'] {
  const subnets = network.pools.map(parseCidr);
  return addresses.map((address) => ({
    prefix: `${address}/${subnets.find((subnet) => cidrContains(subnet, address))?.length}`,
    gateway: (ipFamily(address) === 4 ? network.gateway4 : network.gateway6) ?? '',
  }));
}
