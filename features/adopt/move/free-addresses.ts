/** Predicts Docker's IPAM driver, which gives a container the lowest free address of each family. */
import {
  addressFromNumber,
  addressNumber,
  cidrContains,
  cidrSize,
  parseCidr,
  tryAddress,
} from '../../../base/core/index.ts';
import { addressesOn, type Container, endpointsOf, type Network, type NetworkSpec } from '../docker.ts';
import { dynamicAmong, withDockerIpam } from './journal.ts';

/** The most unused addresses that a move fills below that of a container. Each costs the start of a placeholder. */
export const MOST_GAPS = 64;

/** Yields the free addresses of the subnet that has `address`, in the order in which Docker assigns them. */
function* freeAddresses({ IPAM }: NetworkSpec, address: string, taken: readonly string[]): Generator<string> {
  const pool = IPAM.Config?.find(({ Subnet }) => Subnet && cidrContains(parseCidr(Subnet), address));
  if (IPAM.Driver !== 'default' || pool?.Subnet === undefined) return;
  const { Subnet, IPRange, Gateway = '', AuxiliaryAddresses } = pool;
  const reserved = new Set(
    [Subnet, Gateway, ...Object.values(AuxiliaryAddresses ?? {}), ...taken].map((each) =>
      tryAddress(each.replace(/\/.*/, '')),
    ),
  );
  const range = parseCidr(IPRange?.includes('/') ? IPRange : Subnet);
  // Older versions do not list a gateway that they have chosen. It has the first free address.
  let hasGateway = Gateway !== '';
  for (let offset = 0n; offset < cidrSize(range); offset++) {
    const next = addressFromNumber(addressNumber(range.address) + offset);
    if (reserved.has(next)) continue;
    if (hasGateway) yield next;
    hasGateway = true;
  }
}

/**
 * Returns how many free addresses Docker would assign before `address`, and the one that would follow it. Undefined if
 * it would not assign `address`, or only after more than `most` others.
 */
export function gapsBelow(
  network: NetworkSpec,
  address: string,
  taken: readonly string[],
  most = MOST_GAPS,
): { count: number; next: string | undefined } | undefined {
  const free: string[] = [];
  for (const each of freeAddresses(network, address, taken)) if (free.push(each) > most + 1) break;
  const count = free.indexOf(address);
  return count < 0 || count > most ? undefined : { count, next: free[count + 1] };
}

/** Returns the networks with the IPAM drivers that they will have once those named in `leaving` have left weir's. */
export function networksAfter(networks: readonly Network[], leaving: readonly string[]): Network[] {
  return networks.map((each) => (leaving.includes(each.Name) ? { ...each, ...withDockerIpam(each) } : each));
}

/** Sorts a container's addresses, by network, into those that it can get again after a restart and the others. */
export function addressOutlook(
  container: Container,
  { networks, containers }: { networks: readonly Network[]; containers: readonly Container[] },
): Record<'kept' | 'lost', Record<string, string[]>> {
  const outlook: ReturnType<typeof addressOutlook> = { kept: {}, lost: {} };
  for (const network of networks.filter(({ Scope }) => Scope === 'local')) {
    const own = addressesOn(container, network.Name);
    if (own.length === 0) continue;
    const taken = containers.flatMap((other) =>
      other === container ? [] : addressesOn(other, network.Name),
    );
    const dynamic = dynamicAmong(own, endpointsOf(container)[network.Name]);
    outlook[dynamic.every((address) => gapsBelow(network, address, taken)) ? 'kept' : 'lost'][network.Name] =
      own;
  }
  return outlook;
}
